"""Many patterns at once."""

from fnmatch import fnmatchcase

from hypothesis import given
from hypothesis import strategies as st

from agent.files.paths import add_aliases
from agent.files.references.match.entries import Entries
from agent.files.references.match.path_patterns import PathPatterns
from agent.files.references.match.patterns import CompiledPatterns, find_fitting
from agent.files.references.match.store_index import StoreIndex

PATTERNS = st.text("ab/*", max_size=12).filter(lambda pattern: pattern.strip("*"))


@given(st.lists(PATTERNS, max_size=8), st.text("ab/", max_size=12))
def test_patterns_match_as_in_a_shell(patterns: list[str], path: str) -> None:
    index = PathPatterns(patterns)
    assert index.find(path) == {one for one in patterns if fnmatchcase(path, one)}


def test_a_path_is_compared_with_few_of_many_similar_patterns() -> None:
    forms = ("images/compute/node{}-*.img", "mirror/rocky/*/{}/*/os", "*/boot/*-{}.img")
    index = PathPatterns(form.format(number) for form in forms for number in range(10_000))
    for form in forms:
        path = form.format(4711).replace("*", "9")
        assert index.find(path)
        assert len(list(index._list_candidates(path))) < 100


@given(st.lists(st.sampled_from([*"abcfglmn", "*", "*", "*f", "l*"]), min_size=1, max_size=5).map("/".join))
def test_a_pattern_matches_the_files_of_which_it_matches_any_path_through_links(pattern: str) -> None:
    files = ["a/f", "a/b/f", "a/b/g", "c/f", "g"]
    links = {"a": ["l", "n/l", "n/m"], "a/b": ["m"], "c": ["a/b/l"]}
    index = StoreIndex(files, links)
    found = find_fitting(CompiledPatterns([pattern], index), Entries(index, files)).get(pattern, set())
    assert found == {file for file in files for path in add_aliases([file], links) if fnmatchcase(path, pattern)}
