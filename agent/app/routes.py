"""The configuration that this agent uses."""

import socket
from collections.abc import Callable

from agent.app.wire import SHOW_CONFIG, ConfigMeta
from agent.config import LiveConfig
from agent.config.description import Setting, describe
from agent.doctor.support_data import mask_settings
from agent.tls.identity import HeadIdentity
from agent.web.metrics.exposition import call_or_none
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(SHOW_CONFIG, RouteAccess.HEAD_CERTIFICATE, is_polled=True)
async def show_config(
    request: RequestContext, live: LiveConfig, identity: Callable[[], HeadIdentity]
) -> Result[list[Setting]]:
    """List the values that this agent uses, and where each comes from. For another head, secrets are masked."""
    settings = describe(live.config)
    own = call_or_none(identity)
    host_name = live.mode.host_name or socket.gethostname()
    meta = ConfigMeta(own_names=[host_name.partition(".")[0], *(own.addresses if own else ())])
    return Result(settings if request.caller.local else mask_settings(settings), meta=meta)


def routes(live: LiveConfig, identity: Callable[[], HeadIdentity]) -> list[Route]:
    """Return the route of the configuration."""
    return [show_config.bind(live, identity)]
