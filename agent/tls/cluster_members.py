"""The members of the cluster at one moment."""

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from msgspec import Struct
from msgspec.structs import asdict

from agent.base.text.head_names import name_heads


class Head(Struct, frozen=True, omit_defaults=True):
    """The body of a head's record."""

    ssh_public: str
    description: str = ""
    ca_pem: str | None = None
    addresses: tuple[str, ...] = ()
    """Its IP addresses. Other heads use the first one."""
    key_sha256: str | None = None
    """SHA-256 (hex) of the public key that the head's certificate must have, as DER SubjectPublicKeyInfo."""
    url: str | None = None
    peer_url: str | None = None
    """The URL of its etcd member for other members. None if the head cannot run a member."""
    joined: str | None = None
    version: str | None = None
    evicted: bool = False
    """Every head refuses it. Its record is deleted as soon as its etcd member is removed."""
    witness: bool = False
    """It only adds a vote: it runs no services, stores no files, and is not in the lists of heads."""
    maintenance: str | None = None
    """The end of its maintenance, RFC 3339 UTC."""
    host_name: str | None = None

    @property
    def connection_key(self) -> Hashable:
        """The fields that locate and authenticate the head. A connection to it stays valid until they change."""
        return self.url, self.addresses, self.ca_pem, self.key_sha256


@dataclass(frozen=True, slots=True)
class ClusterMembers:
    """An immutable list of the heads. `self_uid` is this head."""

    cluster: str
    """The cluster's id, which tokens name as their audience."""
    self_uid: str
    heads: Mapping[str, Head]
    evicted: Mapping[str, Head]
    """The heads that are refused, and whose etcd members are not removed yet."""
    revision: int
    """Increases with every change. A cached authentication is valid for one revision."""
    revoked: frozenset[str] = frozenset()
    """The ids of revoked tokens."""

    @property
    def names(self) -> dict[str, str]:
        """The short name of each head, by uid."""
        return name_heads({uid: asdict(head) for uid, head in self.heads.items()})

    @property
    def ca_pems(self) -> frozenset[tuple[str, str]]:
        """The uid and the `ca_pem` of each head."""
        return frozenset((uid, head.ca_pem) for uid, head in self.heads.items() if head.ca_pem)

    @property
    def addresses_by_host(self) -> dict[str, Sequence[str]]:
        """The addresses of the other heads, by the host in their URL. A head is reached at its first address."""
        others = (head for uid, head in self.heads.items() if uid != self.self_uid)
        return {urlsplit(head.url).hostname or "": head.addresses for head in others if head.url}
