"""The names that the database stores with an object."""

import pytest

from agent.records.file_references import find_references


@pytest.mark.parametrize("directory", ["", "/srv/"])
def test_more_combining_marks_than_a_file_can_have_are_not_sorted(directory: str) -> None:
    """That would hold up the event loop for many seconds."""
    name = directory + "e" + "\u0301" * 4000 + "\u0316" * 4000
    assert name in find_references({"description": name})
    assert f"{directory}\u00e9\u0316" in find_references({"description": f"{directory}e\u0301\u0316"})
