"""This head's CA."""

from __future__ import annotations

from agent.base.progress import Progress
from agent.cluster.ca.rotation import CaRotation
from agent.cluster.wire import CaState, RotationResult
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route("GET", "/head/ca", RouteAccess.KNOWN_HEAD, data=CaState)
async def show_ca(request: RequestContext, ca: CaRotation) -> Result:
    """Show the hashes of this head's CA, and of the CAs that it trusts."""
    return Result(await ca.state())


@Route("POST", "/heads/ca/rotate", RouteAccess.ROOT, data=RotationResult)
async def rotate_ca(request: RequestContext, ca: CaRotation) -> Result:
    """Give this head a new CA of its own. The agent restarts."""
    return Result(await ca.rotate())


@Route("GET", "/heads/ca/rotate", RouteAccess.LOCAL, data=Progress | None)
async def show_rotation_progress(request: RequestContext, ca: CaRotation) -> Result:
    """Show the progress of a running rotation of this head's CA, or null."""
    steps = await ca.progress()
    return Result(None if steps is None else Progress(max(0, len(steps) - 1), 0, steps[-1].step if steps else ""))


def routes(ca: CaRotation) -> list[Route]:
    """Return the routes of the CA."""
    return [show_ca.bind(ca), rotate_ca.bind(ca), show_rotation_progress.bind(ca)]
