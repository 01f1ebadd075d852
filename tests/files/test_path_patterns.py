"""Many patterns at once."""

from __future__ import annotations

from fnmatch import fnmatchcase

from hypothesis import given
from hypothesis import strategies as st

from agent.files.references.match.path_patterns import PathPatterns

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
        assert len(list(index._candidates(path))) < 100
