"""All texts of a small tree are read, as guesses. Only definite edges make a text required."""

import pytest

from agent.ctl.commands.files.kept_views import format_kept
from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.texts.reader import MAX_SCRIPT_SIZE, MAX_SMALL_TREES_SIZE, MAX_TOTAL_SIZE
from agent.files.references.walk import MAX_DEPTH
from tests.files.small_store import BINARY, HOUR, URL, make_site
from tests.support.fakes.file_service import FilesSetup

pytestmark = pytest.mark.release

SCRIPT = "scripts/post.d/10-gpu.sh"
GUESSED = {"driver.bin": f'may be meant by "driver.bin" in {SCRIPT}:1'}


def make_tree(text: str) -> FilesSetup:
    setup = make_site(text, "driver.bin", "stray.qcow2")
    setup.store.put(SCRIPT, f"curl -O {URL}/driver.bin".encode())
    return setup


def put_logs(setup: FilesSetup, directory: str, total: int) -> None:
    """Write a little more than `total` bytes."""
    setup.store.put(f"{directory}/0", b"x".ljust(MAX_SCRIPT_SIZE))
    for number in range(total // MAX_SCRIPT_SIZE):
        setup.store.link(f"{directory}/0", f"{directory}/{number + 1}")


@pytest.mark.parametrize("text", [f"curl {URL}/scripts/$1", f"wget -r {URL}/scripts/", "cd scripts"])
async def test_a_text_deep_in_a_small_tree_keeps_its_files_as_a_guess(text: str) -> None:
    setup = make_tree(text)
    assert await setup.unused() == ["stray.qcow2"]
    assert GUESSED.items() <= (await setup.kept()).items()
    assert [(use.through, use.guess) for use in await setup.all_references.uses("driver.bin")] == [
        (("ks/node.ks", SCRIPT), True)
    ]


async def test_it_is_certain_if_a_definite_edge_names_it_too() -> None:
    setup = make_tree(f"wget -r {URL}/scripts/ {URL}/{SCRIPT}")
    assert (await setup.unused(), await setup.kept()) == (["stray.qcow2"], {})


async def test_a_small_tree_that_keep_protects_is_a_guess_also_for_other_heads() -> None:
    setup = make_tree("text")
    setup.set(keep=("scripts",))
    assert await setup.kept() == {SCRIPT: "matches `scripts` of files.keep", **GUESSED}
    table = (await setup.all_references.tell_texts("", fresh=False)).table
    (text,) = [one for one in table.unpack() if one.path == SCRIPT]
    assert text.is_root
    assert not any(word.may_be_certain for line in text.scan.lines for word in line)


async def test_packages_count_and_a_large_tree_is_named() -> None:
    setup = make_tree(f"wget -r {URL}/scripts/")
    for number in range(MAX_SMALL_TREE - 1):
        setup.store.put(f"scripts/Packages/{number}.rpm", BINARY)
    assert "unsearched" not in (await setup.service.find_unused()).meta
    setup.store.put("scripts/Packages/last.rpm", BINARY)
    meta = (await setup.service.find_unused()).meta
    assert (meta["unsearched"], meta["skipped"], meta.get("unread")) == (["scripts/"], [], None)
    assert "Not fully searched for references: scripts/" in repr(format_kept(meta))


@pytest.mark.parametrize("limit", ["total", "file", "chain"])
async def test_a_limit_in_a_small_tree_is_named_and_is_no_warning(limit: str) -> None:
    setup = make_tree(f"wget -r {URL}/scripts/")
    if limit == "total":
        put_logs(setup, "scripts/z", MAX_SMALL_TREES_SIZE)
    elif limit == "file":
        setup.store.put("scripts/z/log", b"x\n".ljust(MAX_SCRIPT_SIZE + 1))
    else:
        setup.store.put("scripts/z/first", b"n0")
        for number in range(MAX_DEPTH):
            setup.store.put(f"n{number}", f"n{number + 1}".encode())
    meta = (await setup.service.find_unused()).meta
    assert meta["unsearched"]
    assert "unread" not in meta
    assert await setup.unused() == ["stray.qcow2"]
    assert (await setup.all_references.walk_booted())[0].unread == {}


@pytest.mark.parametrize("text", ["mkdir /root/logs", f"# {URL}/logs/", "%include $role.inc"])
async def test_a_guess_makes_no_text_required_and_neither_does_its_end(text: str) -> None:
    setup = make_site(text, "stray.qcow2")
    setup.store.put("gpu.inc", f"wget -r {URL}/logs/".encode())
    put_logs(setup, "logs", MAX_TOTAL_SIZE)
    setup.set(min_age=HOUR)
    setup.store.move(2 * HOUR)
    assert "stray.qcow2" in await setup.unused()
    setup.store.put("ks/node.ks", b"text")
    assert "stray.qcow2" in await setup.unused()


async def test_no_search_links_the_files_of_all_nodes_with_each_other() -> None:
    """That would take quadratic time."""
    setup = make_site(f"chain {URL}/menus/01-${{mac}}")
    for number in range(20):
        setup.store.put(f"menus/01-aa-{number:02}", f"echo aa:{number:02} 01 02 03 $x".encode())
    for _ in range(2):
        graph = (await setup.all_references.search()).graph
        assert graph.index.added == {}
        assert sum(len(text.edges) for texts in graph.texts.values() for text in texts) == 1
