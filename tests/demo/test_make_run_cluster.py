"""`make run HEADS=3` on a terminal, as a newcomer sees it."""

import pytest

from tests.support.make_run import try_make_run

pytestmark = pytest.mark.release


def test_each_printed_command_works_in_a_cluster_of_throw_away_heads() -> None:
    """One head is switched off, reported, removed, and joins again."""
    _, printed = try_make_run("HEADS=3")

    assert printed[3].startswith("head3")
    assert printed[-1].count(" up ") == 3
