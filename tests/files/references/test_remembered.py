"""The names that a search saves lead back to the store."""

import pytest

from agent.files.references.match.store_index import StoreIndex
from agent.files.references.remembered import is_in_store


@pytest.mark.parametrize(
    ("name", "is_found"),
    [("el9/.", True), ("caf%E9/.", True), ("caf%E9/a.img", True), ("100%41/.", True), ("gone/.", False)],
)
def test_a_saved_name_is_found_as_written_or_decoded(name, is_found):
    index = StoreIndex(["el9/a.img", "caf\udce9/a.img", "100%41/a.img"], {})
    assert is_in_store(index, name) is is_found
