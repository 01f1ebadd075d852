"""Names of heads."""

import pytest

from agent.base.text.head_names import name_heads
from agent.ctl.client.head_lookup import head_label, select_head
from agent.ctl.display.errors import CliError
from tests.support.ctl.running import ONE, THREE, THREE_HEADS, TWO, head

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


@pytest.mark.parametrize(
    ("descriptions", "names"),
    [
        (("head1.hpc.example.org", "head2.hpc.example.org"), ["head1", "head2"]),
        (("head.north", "head.south"), ["head.north", "head.south"]),
        (("rack A", ""), ["rack A", "22222222"]),
        (("twin", "TWIN"), ["11111111", "22222222"]),
        (("22222222", None), ["22222222", "222222222222"]),
        ((TWO, "self"), ["11111111", "22222222"]),
        (("--all-heads", "a\x1b[2J"), ["11111111", "22222222"]),
        (("x: `rm -rf /`", "n" * 33), ["11111111", "22222222"]),
    ],
)
def test_each_head_has_a_name_that_means_only_it(descriptions: tuple[str, str], names: list[str]) -> None:
    heads = {uid: head(uid, text, url=None) for uid, text in zip((ONE, TWO), descriptions, strict=True)}
    assert list(name_heads(heads).values()) == names
    assert [select_head(heads, name) for name in names] == [ONE, TWO]


def test_twins_are_named_after_their_hosts() -> None:
    heads = {ONE: head(ONE, "twin", url="https://a.site:1"), TWO: head(TWO, "twin", url="https://b.site:1")}
    assert name_heads(heads) == {ONE: "a", TWO: "b"}


@pytest.mark.parametrize(
    ("host_names", "names"),
    [
        (("north.site", "south"), ["north", "south"]),
        (("head.a", "head.b"), ["head.a", "head.b"]),
        (("localhost", "localhost"), ["11111111", "22222222"]),
    ],
)
def test_a_head_with_a_free_text_description_is_named_after_its_machine(
    host_names: tuple[str, str], names: list[str]
) -> None:
    heads = {
        uid: {"description": "Rack 4, upper", "url": "https://10.0.0.1:1", "host_name": host_name}
        for uid, host_name in zip((ONE, TWO), host_names, strict=True)
    }
    assert list(name_heads(heads).values()) == names
    assert [select_head(heads, name) for name in names] == [ONE, TWO]
