"""Decides whose store it is. `ownership_rules.py` has what follows for each file."""

from enum import Enum, auto

from agent.config import LiveConfig
from agent.files.references.roots.host_files import HostReferences


class StoreOwner(Enum):
    """Who puts files into the store."""

    AGENT = auto()
    """The agent or the platform. A cleanup may take every unused file."""
    SITE = auto()
    SITE_AS_TFTP_ROOT = auto()
    """The site, which serves it as a TFTP root, or below one."""


def find_store_owner(live: LiveConfig, of_host: HostReferences) -> StoreOwner:
    """Return the owner. Without evidence, a store is the site's."""
    config = live.config
    root = config.files.root
    # The walk does not come to the store if the agent may not list a directory above it.
    if of_host.store_as_place or any(map(root.is_relative_to, of_host.places)):
        return StoreOwner.SITE_AS_TFTP_ROOT
    if config.is_platform_store or config.files.records_complete or root == live.mode.own_store:
        return StoreOwner.AGENT
    return StoreOwner.SITE
