"""Which files an edge leads to, on an index without a store."""

import pytest

from agent.files.references.frontier import Frontier
from agent.files.references.graph import Graph
from agent.files.references.match.edge import Match, Reach, Strength
from agent.files.references.match.entries import list_files
from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.layout import MAX_SMALL_TREE, Layout
from agent.files.references.match.software import MAX_SITE_SOURCES, find_software
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.match.unsearched import Unsearched

LIBRARIES = [f"node/usr/lib/{number}.so" for number in range(MAX_SMALL_TREE + 1)]
ROOT = ["node/usr/bin/sh", *LIBRARIES]


def make_frontier(files, links=None):
    index = StoreIndex(files, links or {})
    return Frontier(Graph(index), Layout(index))


def edge(path, **fields):
    return Match(path, frozenset([path]), **fields)


def test_only_a_file_that_a_certain_edge_names_itself_is_certain():
    edges = [edge("a", strength=Strength.CERTAIN), edge("b"), edge("post", strength=Strength.CERTAIN)]
    selected = make_frontier(["a", "b", "post/c"]).select(edges)
    assert [selected[path] for path in ("a", "b", "post/c")] == [Strength.CERTAIN, Strength.GUESS, Strength.GUESS]


@pytest.mark.parametrize(("reach", "scripts"), [(Reach.ALL_TEXTS, {"el9/a.sh"}), (Reach.BOOT_FILES, set())])
def test_a_directory_leads_to_its_boot_files_and_as_a_path_to_its_top(reach, scripts):
    frontier = make_frontier(["el9/a.rpm", "el9/a.sh", "el9/n1/b.sh", "el9/n1/user-data"])
    assert frontier.list_texts(edge("el9", reach=reach)) == {"el9/.treeinfo", "el9/n1/user-data", *scripts}


@pytest.mark.parametrize(
    ("top", "link", "target"),
    [
        ("node/opt", "node/opt/a", "node/usr/share/a.ks"),
        ("node", "node/usr/local/sbin/a", "node/usr/local/bin/a"),
    ],
)
def test_a_link_in_a_root_leads_to_another_directory(top, link, target):
    frontier = make_frontier([*ROOT, "node/usr/local/bin/perl", target], {target: [link]})
    assert target in frontier.list_texts(edge(top))


def test_leftovers_and_packages_in_etc_are_not_read():
    frontier = make_frontier([*ROOT, "node/etc/fstab", "node/etc/.fstab.Xa81Qz", "node/etc/a.gz"])
    frontier.list_texts(edge("node"))
    assert frontier.take_for_locations() == ["node/etc/fstab"]


@pytest.mark.parametrize(("files", "expected"), [(ROOT, True), (ROOT[:2], False), (LIBRARIES, False)])
def test_a_root_is_large_and_has_programs_and_libraries(files, expected):
    assert Layout(StoreIndex(files, {})).is_in_rootfs("node/a") == expected


def test_a_root_itself_is_no_software():
    index = StoreIndex([f"node/{number}.py" for number in range(MAX_SITE_SOURCES + 1)], {})
    assert not list(find_software(index, "node"))


def test_only_the_top_of_an_unsearched_tree_is_named():
    layout = Layout(StoreIndex((), {}), Unsearched(patterns=KeepPatterns(["out"], [])))
    layout.zone_of("out/a/b")
    assert layout.unsearched.list_known() == {"out"}


def test_guesses_skip_kept_packages_leftovers_and_links_to_directories():
    index = StoreIndex(["el9/os/a.rpm", "el9/os/a.sh", "b.rpm", ".b.rpm.Xa81Qz"], {"el9": ["latest"]})
    assert set(list_files(index, Layout(index), {"el9"}, with_system=False).paths) == {"el9/os/a.sh", "b.rpm"}
