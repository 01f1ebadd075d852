"""The work after a search grows with the answer, and repeated work does not add up. The tests count it."""

import tracemalloc

import pytest

from agent.files.batches import sort_in_batches
from agent.files.references.links import MAX_FOLLOWED_LINKS
from tests.files.small_store import BINARY, URL, make_site
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.machine.store_files import put

pytestmark = pytest.mark.release


class CountingFiles(MemoryFiles):
    def __init__(self):
        super().__init__()
        self.opened = []
        self.link_readings = 0
        self.trash_listings = 0

    async def inspect_files(self, files):
        self.opened += [file.filename for file in files]
        return await super().inspect_files(files)

    async def symlink_targets(self, *args):
        self.link_readings += 1
        return await super().symlink_targets(*args)

    async def list_trash(self):
        self.trash_listings += 1
        return await super().list_trash()


@pytest.fixture
def site():
    store = CountingFiles()
    for name in ("a", "b", "c.part"):
        store.put(name, BINARY)
    return FilesSetup(store)


async def test_the_references_of_namesakes_are_complete_and_never_all_in_memory():
    nodes = 100
    site = make_site(f"wget -r {URL}/menus/")
    for number in range(nodes):
        site.store.put(f"menus/{number:03}", f"append inst.ks=http://head1/alias/n{number}/ks.cfg\n".encode())
        site.store.put(f"kickstarts/n{number}/ks.cfg", b"text\n")
    graph = (await site.all_references.search()).graph
    tracemalloc.start()
    try:
        count = sum(use.filename.endswith("ks.cfg") for use in graph.iter_named_by_texts())
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert count == nodes**2
    assert peak < 3000 * nodes
    name = "kickstarts/n7/ks.cfg"
    assert [use for use in graph.iter_named_by_texts() if use.filename == name] == graph.list_referrers([name])


async def test_the_status_reads_only_the_links_that_boot_configurations_need(site):
    site.references.others = make_site("", path="node.ks").references.others
    site.store.put("ks/v1.ks", b"%include disks.ks\n")
    site.store.put("ks/disks.ks", b"zerombr\n")
    site.store.symlinks = {f"snapshot/{number}.rpm": "a" for number in range(MAX_FOLLOWED_LINKS)}
    site.store.symlinks |= {"node.ks": "ks/v1.ks", "latest": "b"}
    await site.all_references.search()
    site.store.put("ks/v2.ks", b"%include disks.ks\n")
    site.store.symlinks["node.ks"] = "ks/v2.ks"

    walk, _ = await site.all_references.walk_booted()

    assert set(walk.graph.texts) == {"ks/v2.ks", "ks/disks.ks"}
    assert walk.graph.index.links == {"ks/v2.ks": ["node.ks"]}
    assert (await site.all_references.stat_targets(["latest"]))["latest"].filename == "b"
    assert site.store.link_readings == 1


async def test_a_removal_by_name_opens_no_other_file_and_counts_the_others_on(site):
    await site.unused()
    site.store.opened.clear()
    await site.service.remove({"a"}, force=True)
    assert (site.store.opened, site.service.totals.unused.files) == (["a"], 2)
    assert "a" not in site.store.files


async def test_one_name_of_an_unused_file_with_two_can_be_removed(site):
    site.store.link("a", "twin")
    assert [file.filename for file in (await site.service.remove({"a"}, force=True)).removed] == ["a"]


async def test_the_plan_of_a_clean_opens_only_uploads(site):
    assert [leftover.target for leftover in await site.leftovers.list_leftovers()] == ["c.part"]
    assert site.store.opened == ["c.part"]


@pytest.mark.parametrize("operation", ["empty", "maintain"])
async def test_the_trash_is_listed_once(site, operation):
    await site.service.remove(force=True)
    site.store.trash_listings = 0
    await getattr(site.service.trash, operation)()
    assert site.store.trash_listings == 1


async def test_a_plan_on_the_socket_may_be_larger_than_other_bodies(tmp_path):
    head = LocalHead(tmp_path)
    head.set("api", max_body=1024)
    body = {"plan": [{"filename": f"{number}.rpm", "slot": "0001"} for number in range(100)]}
    async with head.built(), head.serving(tasks=[]):
        assert (await head.answer("GET", "/head/files/trash"))["meta"]["max_plan_bytes"] == 16 * 1024
        await head.answer("POST", "/head/files/empty-trash", body)
        await head.answer("POST", "/head/files/empty-trash", {"plan": 5 * body["plan"]}, status=413)


@pytest.mark.parametrize("checksum", [{}, {"chksum": f"sha256:{'0' * 64}"}], ids=["without", "with"])
async def test_an_image_with_a_new_file_does_not_list_the_other_objects(tmp_path, checksum):
    head = LocalHead(tmp_path)
    put(head.store, "new.img")
    async with head.built(), head.serving(tasks=[]):
        await head.data("POST", "/images", {"name": "new", "content": {"filename": "new.img", **checksum}})
        assert head.agent.copies.own._catalog._listed_generation == -1


def test_a_sort_in_batches_is_stable():
    numbers = range(45_000)
    assert sort_in_batches(numbers, lambda number: number % 7) == sorted(numbers, key=lambda number: number % 7)
