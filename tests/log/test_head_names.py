"""A head has its name in every line about it."""

import pytest

from agent.base.text.advice import Message, head
from agent.log.head_names import HEAD_NAMES, MAX_NAMES, HeadNames
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.cluster_members import SOME_KEY
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

NORTH = "3f" * 16
SOUTH = "4e" * 16


@pytest.mark.parametrize(
    ("facts", "added"),
    [
        ({"head_uid": NORTH}, {"head_name": "north"}),
        ({"subject": NORTH, "head_uid": NORTH, "todo": f"evict {NORTH}"}, {"head_name": "north"}),
        ({"head_uid": NORTH, "peer": SOUTH}, {"head_name": "north", "peer_name": "south"}),
        ({"remaining": [SOUTH, NORTH]}, {"head_names": ["south", "north"]}),
        ({"reason": Message(t"{head(SOUTH)} is off"), "path": f"/head/{NORTH}"}, {"head_names": ["south", "north"]}),
        ({"head_uid": "5d" * 16, "checksum": NORTH + SOUTH, "count": 3}, {}),
    ],
)  # fmt: skip
def test_names_are_added_and_change_no_fact(facts, added):
    names = HeadNames()
    names.update({NORTH: "north", SOUTH: "south"})
    assert names(None, "info", dict(facts)) == facts | added


def test_the_names_of_the_oldest_former_heads_are_forgotten():
    names = HeadNames()
    for number in range(MAX_NAMES + 5):
        names.update({NORTH: "north", f"{number:032}": "passing"})
    assert (len(names.by_uid), names.by_uid[NORTH], f"{0:032}" in names.by_uid) == (MAX_NAMES, "north", False)


async def test_a_head_has_its_name_from_its_first_line_until_after_its_removal_and_a_restart(tmp_path):
    agent = LocalHead(tmp_path)
    file = agent.live.config.state.directory / "head-names.json"
    with log_lines() as lines:
        async with agent.running():
            await agent.data("POST", "/heads", {"uid": NORTH, "ssh_public": SOME_KEY, "description": "north"})
            await agent.data("DELETE", f"/head/{NORTH}")
            await wait_for(lambda: file.exists() and NORTH in file.read_text())
    about = [line for line in lines if line.get("head_uid") == NORTH]
    assert len(about) >= 2
    assert {line.get("head_name") for line in about} == {"north"}

    HEAD_NAMES.by_uid = {}
    async with agent.built():
        assert HEAD_NAMES.by_uid[NORTH] == "north"
