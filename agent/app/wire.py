"""The endpoints of the agent itself. cw-headctl imports this module."""

from __future__ import annotations

from agent.base.api.endpoint import Endpoint
from agent.config.description import Setting

SHOW_CONFIG = Endpoint("GET", "/head/config", list[Setting])
