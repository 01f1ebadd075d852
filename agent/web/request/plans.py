"""A dry run is a plan. A client sends it back in a POST, and the agent then removes nothing else."""

from typing import NotRequired, TypedDict

from agent.web.request.context import RequestContext

PLAN_OF_FILES_FACTOR = 16
"""A multiple of `api.max_body`."""


class PlanMeta(TypedDict):
    """`max_plan_bytes` is the largest body in which this answer can be sent back as a `plan`."""

    max_plan_bytes: NotRequired[int]


def plan_meta(request: RequestContext) -> PlanMeta:
    """Return the `meta` of an answer that is a plan."""
    return {"max_plan_bytes": request.max_body}


def allow_plan_of_files(request: RequestContext) -> None:
    """Raise the limit for the body on the Unix socket, because each part of such a plan costs searches of the store.

    Call it where the plan is shown, and where it is read. A head that forwards a plan applies the usual limit.
    """
    if request.caller.local:
        request.max_body *= PLAN_OF_FILES_FACTOR
