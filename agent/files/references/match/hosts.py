"""Decides whether a URL may lead to a head."""

from collections.abc import Set
from ipaddress import ip_address


def shorten_host(host: str) -> str:
    """Return an address as it is, and a name without its domain."""
    return host if host.replace(".", "").isdigit() else host.lower().partition(".")[0]


def may_be_head(host: str | None, heads: Set[str]) -> bool:
    """Nodes often reach a head by a short name, a variable or a private address that its record does not have."""
    if host is None:
        return False
    if "." not in host and ":" not in host:
        return True
    try:
        return host in heads or ip_address(host).is_private
    except ValueError:
        return shorten_host(host) in heads or host[0] in "$*{"
