"""The endpoints of the health checks. cw-headctl imports this module."""

from typing import NotRequired, TypedDict

from agent.base.api.endpoint import Endpoint


class RunningLoops(TypedDict):
    """The names of the loops."""

    loops: list[str]


class DependencyStatus(TypedDict):
    """Tells whether a dependency is usable. Only the Unix socket shows `problem`."""

    name: str
    ready: bool
    problem: NotRequired[str]


HEALTH = Endpoint("GET", "/healthz", RunningLoops)
READINESS = Endpoint("GET", "/readyz", list[DependencyStatus])
