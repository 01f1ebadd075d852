"""Alive is: the loops turn. Ready is: what it depends on can be used. Strangers learn names, not reasons."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.dependency import Dependency
from agent.base.jobs.loops import Loops
from agent.web.request.context import Caller, RequestContext
from agent.web.routes import health
from tests.base.skipping_loop import without_waiting
from tests.support.machine.disks import DISKS


def request(*, local: bool = False) -> RequestContext:
    return cast("RequestContext", SimpleNamespace(caller=Caller(local=local, address="192.0.2.1")))


def saying(problem: str | None) -> Callable[[], Awaitable[str | None]]:
    async def answer() -> str | None:
        return problem

    return answer


async def failing() -> str | None:
    raise Unavailable("the bus is away")


async def hanging() -> str | None:
    await asyncio.Event().wait()
    return None


def loops(*, ago: float) -> Loops:
    """One loop that last turned `ago` seconds before now; it may take 30."""
    made = Loops(DISKS)
    made.add("files-trash", 5.0).record_run(asyncio.get_running_loop().time() - ago)
    return made


async def test_healthz_lists_the_running_loops() -> None:
    assert (await health.healthz.handler(request(), loops(ago=29))).data == {"loops": ["files-trash"]}


async def test_healthz_names_a_stuck_loop() -> None:
    with pytest.raises(Unavailable) as refused:
        await health.healthz.handler(request(), loops(ago=31))
    assert (refused.value.code, refused.value.data) == ("stuck", {"stuck": ["files-trash"]})


async def test_readyz_lists_the_dependencies() -> None:
    answer = await health.readyz.handler(
        request(), DISKS, [Dependency("dbus", saying(None)), Dependency("files", saying(None))]
    )
    assert answer.data == [{"name": "dbus", "ready": True}, {"name": "files", "ready": True}]


@pytest.mark.parametrize("bad", [saying("/var/lib/secret is damaged"), failing])
async def test_readyz_hides_the_problem_from_remote_clients(bad: Callable[[], Awaitable[str | None]]) -> None:
    dependencies = (Dependency("dbus", saying(None)), Dependency("database", bad))
    with pytest.raises(Unavailable) as refused:
        await health.readyz.handler(request(), DISKS, dependencies)
    assert "database" in refused.value.reason
    assert refused.value.data == [{"name": "dbus", "ready": True}, {"name": "database", "ready": False}]


async def test_readyz_shows_the_problem_on_the_socket() -> None:
    with pytest.raises(Unavailable) as refused:
        await health.readyz.handler(request(local=True), DISKS, [Dependency("dbus", failing)])
    assert refused.value.data == [{"name": "dbus", "ready": False, "problem": "the bus is away"}]


@without_waiting
async def test_a_dependency_that_does_not_answer_is_not_ready() -> None:
    with pytest.raises(Unavailable) as refused:
        await health.readyz.handler(request(local=True), DISKS, [Dependency("files", hanging)])
    assert "has not answered within" in cast("list[dict[str, Any]]", refused.value.data)[0]["problem"]
