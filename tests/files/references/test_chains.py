"""The chains that `files references` shows, and which of them are guesses."""

from agent.records.record import Kind, Record
from tests.files.small_store import URL, make_site


async def test_each_file_that_a_text_names_is_listed_with_the_strength_of_its_chain():
    text = f"{URL}/a.img {URL}/repo/ {URL}/ks/node.ks $name.iso\n# a.img post.sh"
    setup = make_site(text, "a.img", "b.iso", "repo/a.rpm", "z.img")
    setup.store.put("post.sh", f"{URL}/z.img".encode())
    uses = await setup.all_references.iter_all_uses()
    assert [(use.filename, use.guess) for use in uses] == [
        ("a.img", False),
        ("ks/node.ks", False),
        ("post.sh", True),
        ("z.img", True),
    ]


async def test_all_roots_that_name_a_text_are_listed():
    setup = make_site(f"{URL}/a.img", "a.img")
    setup.references.others.append(Record(Kind.BOOTCONFIG, "c" * 32, 1, {"cmdline": f"{URL}/ks/node.ks"}, "second"))
    setup.store.put("menu.ipxe", f"{URL}/ks/node.ks".encode())
    setup.set(keep=("menu.ipxe",))
    assert {use.name for use in await setup.all_references.uses("a.img")} == {"boot", "second", "menu.ipxe"}


async def test_a_link_that_no_text_names_is_not_shown():
    setup = make_site(f"{URL}/a.img", "a.img")
    setup.store.symlinks = {"latest": "a.img"}
    assert [use.filename for use in await setup.all_references.uses("a.img")] == ["a.img"]


async def test_a_small_tree_does_not_make_a_guessed_text_certain():
    setup = make_site(f"{URL}/scripts/\n# gpu.sh", "a.img")
    setup.store.put("scripts/post/gpu.sh", f"{URL}/a.img".encode())
    assert list(await setup.kept()) == ["a.img"]
    setup.store.put("ks/node.ks", f"{URL}/scripts/".encode())
    setup.references.others.append(Record(Kind.REPO, "c" * 32, 1, {"urls": [f"{URL}/scripts/post/gpu.sh"]}, "other"))
    search = await setup.all_references.search()
    assert search.mark(search.objects[:1]).find("a.img").cause


async def test_the_files_of_a_directory_are_marked_without_the_leftovers_of_rsync():
    search = await make_site(f"{URL}/repo/", "repo/a.rpm", "repo/.b.rpm.Xa81Qz").all_references.search()
    assert search.graph.marks.list_files() == {"ks/node.ks", "repo/a.rpm"}
