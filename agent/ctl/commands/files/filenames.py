"""Resolves the names of files on the command line."""

import os

from agent.ctl.client.connection import AgentEndpoint
from agent.files.paths import escape_non_utf8, unescape_non_utf8


def resolve_filename(agent: AgentEndpoint, name: str) -> str:
    """Return the absolute path if `./NAME` or `../NAME` exists here. Other names are relative to the store."""
    path = unescape_non_utf8(name)
    if agent.head or not path.startswith(("./", "../")) or not os.path.exists(path):
        return name
    return escape_non_utf8(os.path.join(os.path.realpath(os.path.dirname(path)), os.path.basename(path)))
