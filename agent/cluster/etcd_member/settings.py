"""The configuration file of this head's etcd member. It is YAML; we write JSON, which is valid YAML."""

import contextlib
import ipaddress
import json
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import Unavailable
from agent.cluster.etcd_member.certificates import CRL_FILE, PEER_CERTIFICATE_FILE
from agent.config import Config
from agent.config.auto_file import CLIENT_PORT
from agent.tls.identity import HeadIdentity, https_url
from agent.tls.key_files import CA_FILE, CLIENT_CA_FILE, HEAD_CERTIFICATE_FILE

SETTINGS_FILE = "etcd.yaml"
"""The configuration file in the agent's state directory. The unit does not start without it."""
DATA_LINK = "etcd.data"
"""A link to the data directory. The unit does not start without data, because etcd would create a new member."""
NEW_MEMBER_FILE = "etcd.begins"
"""This file lets a new member start without data."""
DATABASE_FILE = "member/snap/db"
"""A file in the data directory. etcd takes a directory without it for that of a new member."""
HEARTBEAT_INTERVAL, ELECTION_TIMEOUT = 100, 1000
"""Milliseconds. After the loss of the leader, writes fail for about two seconds."""
QUOTA_BYTES = 2 * 2**30
"""The size of the database at which etcd refuses writes. This is etcd's default."""
COMPACTION_RETENTION = "1h"
"""A watch that was interrupted can continue within this time."""
SNAPSHOT_COUNT = 1000
"""Log entries between two snapshots. Until the first, a new member replays every write, even those that filled etcd."""
MAX_TXN_OPS = 4096
"""A commit of many records, with their names, is one transaction."""
MAX_REQUEST_BYTES = 8 * 2**20
"""A commit may have several records, and the body of each may have 1 MiB (`api.max_body`)."""
COMMON_SETTINGS: Mapping[str, object] = {
    # With a configuration file, etcd 3.4 disables the JSON gateway by default.
    "enable-grpc-gateway": True,
    "quota-backend-bytes": QUOTA_BYTES,
    "max-txn-ops": MAX_TXN_OPS,
    "max-request-bytes": MAX_REQUEST_BYTES,
    "logger": "zap",
    "log-outputs": ["stderr"],
    # etcd 3.4 logs a warning for each JSON request whose certificate has no common name.
    "log-level": "error",
}
"""Of the member, and of the temporary etcd on a copy of its data."""


class LocalMember(Struct, frozen=True):
    """This head's etcd member."""

    uid: str
    address: str
    """This head's address. etcd compares it with the certificate of each client."""
    host: str
    """The other members connect to this name or address. A name stays valid if the address changes."""
    client_port: int
    peer_port: int
    state_directory: Path
    data_directory: Path
    client_port_origin: str = ""
    """From `Config.cite`."""

    @property
    def client_url(self) -> str:
        """The URL for this head's agent. etcd accepts no other client."""
        return https_url(self.address, self.client_port)

    @property
    def peer_url(self) -> str:
        """The URL for the other members."""
        return https_url(self.host, self.peer_port)

    def has_data(self) -> bool:
        """Return whether the member has run before and still has its data. Without them its votes are lost.

        Blocks. Raises Unavailable if the directory cannot be read.
        """
        try:
            (self.data_directory / DATABASE_FILE).stat()  # `exists` hides errors.
        except FileNotFoundError, NotADirectoryError:
            return False
        except OSError as err:
            raise Unavailable(f"cannot read {self.data_directory}: {err.strerror}") from err
        return True


def make_local_member(config: Config, identity: HeadIdentity, data_directory: Path) -> LocalMember:
    """Return this head's member with that data directory. Raises Unavailable if this head has no address."""
    if identity.address is None:
        where = f" in {config.heads.network} ([heads] network)" if config.heads.network else ""
        hint = ". An address in [api] url must be on an interface of this head" if config.api.url and not where else ""
        raise Unavailable(f"this head has no address{where} that other heads could reach{hint}")
    host = urlsplit(config.api.url).hostname or identity.address
    with contextlib.suppress(ValueError):
        ipaddress.ip_address(host)
        host = identity.address
    ports, state = config.etcd, config.state.directory
    return LocalMember(
        identity.uid,
        identity.address,
        host,
        ports.client_port,
        ports.peer_port,
        state,
        data_directory,
        config.cite(CLIENT_PORT),
    )


def render_settings(member: LocalMember, token: str, peers: Mapping[str, str] | None = None) -> str:
    """Return the text of the configuration file.

    `peers`: name and peer URL of each other member of the cluster to join. None starts a new cluster.

    The member trusts only this head's own CA. The certificates of other members lead to it through a cross-signature
    (`agent.cluster.etcd_member.certificates`). etcd reads the certificates and the revocation list at each handshake,
    so no restart is needed when a member joins or is removed.
    """

    def tls(certificate: str, trusted_ca: str) -> dict[str, object]:
        files = {"key-file": HEAD_CERTIFICATE_FILE, "cert-file": certificate, "trusted-ca-file": trusted_ca}
        return {"client-cert-auth": True, **{key: str(member.state_directory / name) for key, name in files.items()}}

    cluster = {**(peers or {}), member.uid: member.peer_url}
    settings = {
        "name": member.uid,
        "data-dir": str(member.data_directory),
        "listen-client-urls": member.client_url,
        "advertise-client-urls": member.client_url,
        "listen-peer-urls": https_url(member.address, member.peer_port),
        "initial-advertise-peer-urls": member.peer_url,
        "initial-cluster": ",".join(f"{name}={peer_url}" for name, peer_url in sorted(cluster.items())),
        "initial-cluster-state": "new" if peers is None else "existing",
        "initial-cluster-token": token,
        "client-transport-security": tls(HEAD_CERTIFICATE_FILE, CLIENT_CA_FILE),
        "peer-transport-security": tls(PEER_CERTIFICATE_FILE, CA_FILE),
        # The configuration file has no documented key for the revocation list. This is the field of embed.Config.
        "PeerTLSInfo": {"CRLFile": str(member.state_directory / CRL_FILE)},
        "pre-vote": True,
        "strict-reconfig-check": True,
        "heartbeat-interval": HEARTBEAT_INTERVAL,
        "election-timeout": ELECTION_TIMEOUT,
        "auto-compaction-mode": "periodic",
        "auto-compaction-retention": COMPACTION_RETENTION,
        "snapshot-count": SNAPSHOT_COUNT,
        **COMMON_SETTINGS,
    }
    # YAML refuses the surrogate pairs with which JSON escapes some characters.
    return msgspec.json.format(json.dumps(settings, ensure_ascii=False), indent=1) + "\n"


def permanent_settings(text: str) -> dict[str, object]:
    """Return the settings that count at every start. etcd reads the others only at the first start of a member.

    A damaged file has none.
    """
    try:
        settings = msgspec.json.decode(text, type=dict[str, object])
    except JSON_ERRORS:
        return {}
    return {name: value for name, value in settings.items() if not name.startswith("initial-cluster")}
