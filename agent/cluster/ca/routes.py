"""This head's CA."""

from agent.base.api.progress import Progress
from agent.cluster.ca.rotation import CaRotation
from agent.cluster.wire import ROTATE_CA, ROTATION_PROGRESS, SHOW_CA, CaState, RotationResult
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(SHOW_CA, RouteAccess.KNOWN_HEAD)
async def show_ca(request: RequestContext, ca: CaRotation) -> Result[CaState]:
    """Show the hashes of this head's CA, and of the CAs that it trusts."""
    return Result(await ca.state())


@Route(ROTATE_CA, RouteAccess.ROOT, audit=Audit("rotate", "rotated", "the head's CA"))
async def rotate_ca(request: RequestContext, ca: CaRotation) -> Result[RotationResult]:
    """Replace this head's CA with a new one. The agent restarts."""
    return Result(await ca.rotate())


@Route(ROTATION_PROGRESS, RouteAccess.LOCAL)
async def show_rotation_progress(request: RequestContext, ca: CaRotation) -> Result[Progress | None]:
    """Show the progress of a running rotation of this head's CA, or null."""
    steps = await ca.progress()
    return Result(None if steps is None else Progress(max(0, len(steps) - 1), 0, steps[-1].step if steps else ""))


def routes(ca: CaRotation) -> list[Route]:
    """Return the routes of the CA."""
    return [show_ca.bind(ca), rotate_ca.bind(ca), show_rotation_progress.bind(ca)]
