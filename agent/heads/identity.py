"""The identity of this head: its certificate and its addresses."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

INTERNAL_DOMAIN = "heads.internal"
"""Heads connect with the TLS server name `<uid>.heads.internal`, and get the head's own certificate.

Other clients get the site's certificate if there is one.
"""
_MAX_HISTORY = 4


@dataclass(frozen=True, slots=True)
class HeadIdentity:
    """The identity that this head's certificate proves. A new certificate makes a new object."""

    uid: str
    ca_pem: str
    """The certificate of this head's own CA, which other heads trust."""
    key_sha256: str
    """SHA-256, in hex, of the certificate's DER SubjectPublicKeyInfo. It does not change with a renewal."""
    fingerprint: str
    """SHA-256, in hex, of the DER certificate."""
    certificate_path: Path
    """Certificate and private key in one PEM file."""
    addresses: tuple[str, ...]
    """The addresses that other heads can use. `address` is the first."""
    address: str | None
    """The address that other heads use. None if this head has no address in `[heads] network`."""
    url: str | None
    """The URL of this agent for other heads. None if it listens only on loopback addresses."""
    expires_at: datetime
    """When the certificate expires."""


def select_address(
    addresses: Sequence[str], network: Sequence[str] | None, history: Sequence[str]
) -> tuple[str | None, list[str]]:
    """Return the address that other heads use, and the new history: the selected addresses, the oldest first.

    `addresses` are those of the machine, and `network` has the allowed ones (None: all). A head keeps its address as
    long as the machine has it, and returns to it: after a boot, another interface may come up first. A new address is
    the one that is most like the former address, because a head rarely moves to another network.
    """
    usable = [address for address in addresses if network is None or address in network]
    if not usable:
        return None, list(history)
    former = [address for address in history if address in usable or address not in addresses]
    for position, address in enumerate(former):
        if address in usable:
            return address, former[: position + 1]
    selected = min(usable, key=lambda address: _distance(address, former[-1])) if former else usable[0]
    return selected, [*former, selected][-_MAX_HISTORY:]


def _distance(address: str, other: str) -> int:
    """Return the number of bits after the common prefix of two addresses."""
    return (int(ipaddress.ip_address(address)) ^ int(ipaddress.ip_address(other))).bit_length()


def agent_url(listen: Sequence[str], addresses: Sequence[str]) -> str | None:
    """Return the agent's URL. A wildcard in `listen` means all `addresses`. Ignore loopback addresses."""
    for entry in listen:
        host, _, port = entry.rpartition(":")
        bound = ipaddress.ip_address(host.strip("[]"))
        if bound.is_unspecified:
            usable = [a for a in addresses if bound.version == 6 or ":" not in a]
        else:
            usable = [] if bound.is_loopback else [str(bound)]
        if usable:
            return f"https://[{usable[0]}]:{port}" if ":" in usable[0] else f"https://{usable[0]}:{port}"
    return None
