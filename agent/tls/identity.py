"""The identity of this head: its certificate and its addresses."""

import ipaddress
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

INTERNAL_DOMAIN = "heads.internal"
"""Heads connect with the TLS server name `<uid>.heads.internal`, and get the head's own certificate.

Other clients get the site's certificate if there is one.
"""
_IPV6_HOST_BITS = 64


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
    lost_address: str | None = None
    """The address at which another head last reached this one, if the machine lacks it."""
    returned_address: str | None = None
    """An address that this head gave up because it was lost, and that it could use again."""
    unmatched_network: str = ""
    """The value of `[heads] network` if this head needs an address in it, and has none."""


def describe_unmatched_network(own: HeadIdentity) -> str:
    """Return that `[heads] network` matches no address, and the addresses of this head."""
    addresses = ", ".join(own.addresses) or "it has none"
    return f"[heads] network = {own.unmatched_network} matches none of this head's addresses: {addresses}"


def select_address(
    addresses: Sequence[str], network: Sequence[str] | None, former: Sequence[str], expiring: Collection[str] = ()
) -> str | None:
    """Return the address that other heads use. `network` has the allowed addresses (None: all).

    `former` has the address at which another head last reached this one, and then the address in use. The head keeps
    the first of them that the machine has: after a boot, another interface may come up first. Otherwise it stays in its
    network if it can, prefers an address that is not `expiring`, and takes the most similar one.
    """
    usable = [address for address in addresses if network is None or address in network]
    if not former:
        return min(usable, key=lambda address: address in expiring, default=None)

    def rank(address: str) -> tuple[int, ...]:
        distance = _distance(address, former[0])
        if address in former:
            return 0, distance
        has_other_version = (":" in address) != (":" in former[0])
        return 1, has_other_version, distance > _IPV6_HOST_BITS, address in expiring, distance

    return min(usable, key=rank, default=None)


def _distance(address: str, other: str) -> int:
    """Return the number of bits after the common prefix of two addresses."""
    return (int(ipaddress.ip_address(address)) ^ int(ipaddress.ip_address(other))).bit_length()


def https_url(address: str, port: int) -> str:
    """Return the URL for an address or a name."""
    return f"https://[{address}]:{port}" if ":" in address else f"https://{address}:{port}"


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
            return https_url(usable[0], int(port))
    return None
