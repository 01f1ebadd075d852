"""Names of heads."""

from __future__ import annotations

import pytest

from agent.ctl.head_lookup import head_label, select_head
from agent.ctl.result import CliError
from tests.support.ctl import ONE, THREE, THREE_HEADS, TWO, head

SPARE = "33" + "4" * 30
HEADS = {**THREE_HEADS, SPARE: head(SPARE, "spare", url="https://10.1.2.3:52390")}


@pytest.mark.parametrize(
    ("name", "uid"),
    [("1", ONE), ("222", TWO), ("RACK-C", THREE), ("rack-a.site", ONE), ("10.1.2.3", SPARE), ("spare", SPARE)],
)
def test_a_head_is_found_by_uid_description_or_host(name: str, uid: str) -> None:
    assert select_head(HEADS, name) == uid


@pytest.mark.parametrize(("name", "reason"), [("33", "it may be 3"), ("zz", "no such head"), ("10", "no such head")])
def test_an_ambiguous_or_unknown_name_is_refused(name: str, reason: str) -> None:
    with pytest.raises(CliError, match=reason):
        select_head(HEADS, name)


def test_heads_with_the_same_description_are_shown_by_uid() -> None:
    twins = {ONE: head(ONE, "twin"), TWO: head(TWO, "twin")}
    assert [head_label(uid, twins) for uid in twins] == [ONE, TWO]
