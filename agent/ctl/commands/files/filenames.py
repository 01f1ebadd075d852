"""Resolves the names of files on the command line."""

from __future__ import annotations

import os

from agent.ctl.client.connection import AgentEndpoint


def resolve_filename(agent: AgentEndpoint, name: str) -> str:
    """Return the absolute path if `./NAME` or `../NAME` exists here. Other names are relative to the store."""
    if agent.head or not name.startswith(("./", "../")) or not os.path.exists(name):
        return name
    return os.path.join(os.path.realpath(os.path.dirname(name)), os.path.basename(name))
