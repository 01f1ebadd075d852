"""The route on which other heads send their heartbeats."""

from agent.base.api.endpoint import Endpoint
from agent.heartbeat.message import HEARTBEAT_PATH
from agent.heartbeat.receiver import HeartbeatConnections
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(Endpoint("GET", HEARTBEAT_PATH), RouteAccess.OTHER_HEAD, status=101, has_transient_refusals=True)
async def receive_heartbeats(request: RequestContext, connections: HeartbeatConnections) -> Result:
    """Receive another head's heartbeats, after an HTTP upgrade."""
    response, read = await connections.accept(request.http, lambda: request.authorize().head_uid)
    return Result(sent_response=response, after_response=read)


def routes(connections: HeartbeatConnections) -> list[Route]:
    """Return the route of the heartbeats."""
    return [receive_heartbeats.bind(connections)]
