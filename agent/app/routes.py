"""The configuration that this agent uses."""

from agent.app.wire import SHOW_CONFIG
from agent.config import LiveConfig
from agent.config.description import Setting, describe
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(SHOW_CONFIG, RouteAccess.LOCAL)
async def show_config(request: RequestContext, live: LiveConfig) -> Result[list[Setting]]:
    """List the values that this agent uses, and where each comes from."""
    return Result(describe(live.config))


def routes(live: LiveConfig) -> list[Route]:
    """Return the route of the configuration."""
    return [show_config.bind(live)]
