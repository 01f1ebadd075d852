"""Health checks: whether the agent is alive, and whether its dependencies are usable."""

import asyncio
from collections.abc import Sequence

from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Unavailable
from agent.base.jobs.dependency import Dependency
from agent.base.jobs.loops import Loops
from agent.base.text.advice import Text
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from agent.web.wire import HEALTH, READINESS, DependencyStatus, RunningLoops

DEPENDENCY_TIMEOUT = 2.0
"""Seconds within which a dependency must answer."""


@Route(HEALTH, RouteAccess.PUBLIC)
async def healthz(request: RequestContext, loops: Loops) -> Result[RunningLoops]:
    """Check liveness: all loops of the agent are running. If this fails, restart the agent."""
    now = asyncio.get_running_loop().time()
    if stuck := loops.stuck_names(now):
        raise Unavailable(f"these loops hang: {', '.join(stuck)}", code="stuck", data={"stuck": stuck})
    return Result({"loops": [loop.name for loop in loops.all]})


@Route(READINESS, RouteAccess.PUBLIC)
async def readyz(
    request: RequestContext, disks: Disks, dependencies: Sequence[Dependency]
) -> Result[list[DependencyStatus]]:
    """Check readiness: all dependencies of the agent are usable."""
    statuses: list[DependencyStatus] = []
    for dependency, problem in await check_dependencies(disks, dependencies):
        status = DependencyStatus(name=dependency.name, ready=problem is None)
        if problem is not None and request.caller.local:
            status["problem"] = str(problem)
        statuses.append(status)
    if unusable := [status["name"] for status in statuses if not status["ready"]]:
        reason = f"not usable: {', '.join(unusable)}. The journal and this path on the Unix socket say why"
        raise Unavailable(reason, code="not-ready", data=statuses)
    return Result(statuses)


async def check_dependencies(disks: Disks, dependencies: Sequence[Dependency]) -> list[tuple[Dependency, Text | None]]:
    """Check all dependencies at the same time. Returns each with its problem, or None if it is usable."""
    problems = await asyncio.gather(*(_find_problem(disks, dependency) for dependency in dependencies))
    return list(zip(dependencies, problems, strict=True))


async def _find_problem(disks: Disks, dependency: Dependency) -> Text | None:
    try:
        async with disks.patient_timeout(DEPENDENCY_TIMEOUT):
            return await dependency.problem()
    except AgentError as err:
        return err.reason
    except TimeoutError:
        return f"has not answered within {DEPENDENCY_TIMEOUT:g} s"


def routes(disks: Disks, loops: Loops, dependencies: Sequence[Dependency]) -> list[Route]:
    """Return the routes of the health checks."""
    return [healthz.bind(loops), readyz.bind(disks, dependencies)]
