"""The endpoints of the agent itself. cw-headctl imports this module."""

from typing import TypedDict

from agent.base.api.endpoint import Endpoint
from agent.config.description import Setting


class ConfigMeta(TypedDict, total=False):
    """`own_names` are the host name and the addresses of the head. Its values may have them in place of another's."""

    own_names: list[str]


SHOW_CONFIG = Endpoint("GET", "/head/config", list[Setting], meta=ConfigMeta)
