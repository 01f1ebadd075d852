"""The endpoints of the agent itself. cw-headctl imports this module."""

from agent.base.api.endpoint import Endpoint
from agent.config.description import Setting

SHOW_CONFIG = Endpoint("GET", "/head/config", list[Setting])
