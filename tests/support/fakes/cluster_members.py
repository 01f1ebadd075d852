"""Uids and records of heads, and the members of a cluster."""

from collections.abc import Collection, Mapping

from agent.tls.cluster_members import ClusterMembers, Head

CLUSTER = "c" * 32
ME, PEER, OTHER, UNKNOWN_UID = (
    "0me".ljust(32, "0"),
    "1peer".ljust(32, "1"),
    "2other".ljust(32, "2"),
    "3".ljust(32, "3"),
)
SOME_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGwoV1tM1mG1n5b4bQ0yq1e7tV2k0YI8F3X1zK0m5q1d"
"""A valid format, but not a real key."""


def head(ca_pem: str | None = None, *addresses: str, key_sha256: str | None = None, ssh_public: str = SOME_KEY) -> Head:
    """A head's record."""
    return Head(ssh_public=ssh_public, ca_pem=ca_pem, addresses=addresses, key_sha256=key_sha256)


def members(
    heads: Mapping[str, Head] | None = None,
    evicted: Mapping[str, Head] | None = None,
    *,
    me: Head | None = None,
    revoked: Collection[str] = (),
) -> ClusterMembers:
    """A snapshot with this head and the given ones. `revoked` are ids of tokens."""
    return ClusterMembers(CLUSTER, ME, {ME: me or head(), **(heads or {})}, evicted or {}, 1, frozenset(revoked))


class Roster:
    """A fake of `HeadRegistry.members`: returns `now`, or raises it if it is an exception."""

    def __init__(self, now: ClusterMembers | Exception) -> None:
        self.now = now

    def __call__(self) -> ClusterMembers:
        """Return the present members."""
        if isinstance(self.now, Exception):
            raise self.now
        return self.now
