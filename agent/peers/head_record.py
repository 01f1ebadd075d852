"""The fields of a head's record, and their validation."""

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Annotated
from urllib.parse import urlsplit

from msgspec import UNSET, Meta, Struct, UnsetType

from agent.base.checksums import parse_sha256
from agent.base.errors import Forbidden
from agent.base.text.forms import UID_PATTERN, normalize_url
from agent.peers.head_status import HeadStatus
from agent.records.record import Kind
from agent.records.record_schema import Body, RecordSchema
from agent.tls.cluster_members import Head
from agent.tls.key_checks import check_ca_pem, check_ssh_public
from agent.tls.peer_authentication import normalize_address

KEY_FIELDS = ("ssh_public", "ca_pem", "key_sha256")
"""The fields that decide whom the cluster trusts. Their changes have an audit message of their own."""

IDENTITY_FIELDS = (*KEY_FIELDS, "addresses", "url")
"""On the Unix socket only root may change these fields."""

_URL_ERROR = "must be a URL such as https://10.0.0.1:52390"


class HeadFields(Struct):
    """The fields that a client may set."""

    ssh_public: Annotated[str, Meta(max_length=16384, description="OpenSSH public key; checks this head's tokens")]
    description: Annotated[str, Meta(max_length=65536)] = ""
    ca_pem: Annotated[
        Annotated[str, Meta(max_length=262144)] | None,
        Meta(description="PEM certificates of the CAs, one of which issued this head's certificate directly"),
    ] = None
    addresses: Annotated[
        tuple[str, ...],
        Meta(max_length=64, description="IP addresses, which identify a head without ca_pem"),
    ] = ()
    key_sha256: Annotated[
        str | None, Meta(description="SHA-256, in hex, of the SubjectPublicKeyInfo of this head's certificate")
    ] = None
    url: Annotated[str | None, Meta(description="The URL of this head's agent")] = None


class HeadNew(HeadFields, kw_only=True):
    """The body of POST /heads."""

    uid: Annotated[str, Meta(pattern=UID_PATTERN)]


class HeadManagedFields(Struct):
    """The fields that only the agents write."""

    joined: Annotated[str | None, Meta(description="When the head joined the cluster")] = None
    version: Annotated[str | None, Meta(description="The version of its agent")] = None
    peer_url: Annotated[str | None, Meta(description="The peer URL of its etcd member")] = None
    maintenance: Annotated[str | None, Meta(description="Until when the head is in maintenance")] = None
    host_name: Annotated[str, Meta(description="The host name of its machine")] | UnsetType = UNSET


def _check_addresses(addresses: tuple[str, ...]) -> tuple[str, ...]:
    valid: dict[str, None] = {}
    for text in addresses:
        address = normalize_address(text)
        if address is None:
            raise ValueError(f"{text[:60]!r} is not an IP address. Names are not accepted, because they prove nothing")
        parsed = ip_address(address)
        if parsed.is_loopback or parsed.is_unspecified or parsed.is_multicast:
            raise ValueError(f"{address} cannot be the address of another head")
        valid[address] = None
    return tuple(valid)


def _check_url(text: str) -> str:
    text = normalize_url(text)
    try:
        parts = urlsplit(text)
        is_valid = parts.scheme == "https" and bool(parts.hostname) and parts.port != 0
    except ValueError as err:
        raise ValueError(_URL_ERROR) from err
    if not is_valid or not text.isprintable() or " " in text or len(text) > 2048:
        raise ValueError(_URL_ERROR)
    if "@" in parts.netloc:
        raise ValueError("must not contain a user or a password, because every head can read it")
    return text


HEADS = RecordSchema(
    Kind.HEAD,
    "a head",
    HeadFields,
    uid_required=True,
    managed_fields=HeadManagedFields,
    computed_fields=HeadStatus,
    checks={
        "ssh_public": check_ssh_public,
        "ca_pem": check_ca_pem,
        "addresses": _check_addresses,
        "key_sha256": parse_sha256,
        "url": _check_url,
    },
)
"""The schema of heads' records."""


def check_identity_unchanged(before: Body, after: Body | None) -> None:
    """Raise Forbidden if a change concerns the identity of a head. Use it for local callers who are not root."""
    changed = [name for name in IDENTITY_FIELDS if before.get(name) != (after or {}).get(name)]
    if changed:
        raise Forbidden(
            f"cannot change {', '.join(changed)} of a head: on the Unix socket this needs root. "
            "Use sudo, or send the request over TLS with a token that has HeadsWrite",
            code="root-only",
        )


def record_warnings(body: Body, others: Mapping[str, Head]) -> list[str]:
    """Return warnings about a valid record. `others` are the other heads."""
    if body.get("ca_pem"):
        return []
    addresses = body.get("addresses") or ()
    if not addresses:
        return ["this head cannot be authenticated: it has neither ca_pem nor addresses. Routes for heads refuse it"]
    warnings = ["this head is authenticated by its address alone, which opens only two lists: set its ca_pem"]
    for uid, other in others.items():
        if same := sorted({*addresses} & {*other.addresses}):
            warnings.append(
                f"its address {same[0]} is also in the record of head {uid}. Requests without a certificate are "
                "refused until one of the two heads has another address"
            )
    return warnings
