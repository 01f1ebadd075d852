"""After a downgrade, the previous release uses the trash that this one has written."""

import pytest

from tests.support.agents.daemon import WITHOUT_SERVICES, configure, ready, started_from_tree
from tests.support.booted.packages import previous_tree
from tests.support.machine.store_files import put
from tests.support.waiting import eventually

pytestmark = [pytest.mark.release, pytest.mark.room, pytest.mark.leases]

NAMES = ["a.iso", "tree/b.img", "tree/c.img", "d.iso"]
"""More than a new trash has slots."""


async def remove_one_by_one(agent, names, content):
    for name in names:
        put(agent.store, name, content)
    await eventually(lambda: agent.data("GET", "/head/files/unused"), lambda unused: len(unused) == len(names))
    for name in names:
        await agent.data("POST", "/head/files/remove?force=true", {"filenames": [name]})


async def test_the_previous_release_lists_restores_and_empties_the_trash(tmp_path):
    config = configure(tmp_path / "head", "[files]\nmin_age = 1s\n")
    with ready(config, program=WITHOUT_SERVICES) as agent:
        await remove_one_by_one(agent, NAMES, "first")
        await remove_one_by_one(agent, ["a.iso"], "second")
        trash = await agent.data("GET", "/head/files/trash")
        agent.stop()
    assert len({file["slot"] for file in trash}) == len(NAMES) + 1

    with started_from_tree(config, previous_tree(tmp_path)) as previous:
        assert previous.heard() == {"READY": "1"}, previous.log
        assert await previous.data("GET", "/head/files/trash") == trash
        assert list(previous.store.glob(".trash/head-*"))
        findings = (await previous.data("GET", "/head/doctor"))["findings"]
        assert {one["level"] for one in findings if one["check"] == "trash"} == {"ok"}

        await previous.data("POST", "/head/files/restore", {"filenames": ["a.iso", "tree/c.img"]})
        deleted = await previous.data("DELETE", "/head/files/trash")

        assert sorted(file["filename"] for file in deleted) == ["a.iso", "d.iso", "tree/b.img"]
        assert not list(previous.store.glob(".trash/*/*"))
        assert (previous.store / "a.iso").read_text() == "second"
        assert (previous.store / "tree/c.img").read_text() == "first"
