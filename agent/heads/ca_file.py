"""The CAs of all heads, in a file for the users of this head."""

import os
from pathlib import Path

import structlog

from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.text.advice import Worded
from agent.tls.ca_certificates import select_trusted_cas
from agent.tls.cluster_members import ClusterMembers

log = structlog.get_logger()


def write_ca_file(members: ClusterMembers) -> None:
    """Write the CAs of all heads to a file that all users of this head can read, for example for curl --cacert."""
    if directory := os.environ.get("RUNTIME_DIRECTORY"):
        path = Path(directory) / "ca.pem"
        cas = sorted(select_trusted_cas(members.ca_pems))
        try:
            write_atomically(path, "".join(cas).encode(), 0o644)  # /run is in memory.
        except Unavailable as err:
            log.warning("CAs of the heads not written", file=str(path), reason=Worded(err.message))
