"""What the commands share that form, join or leave a cluster."""

import hashlib
import ssl
import sys

from agent.cluster.wire import FORM_CLUSTER, MigrationResult
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.output import eprint
from agent.ctl.display.result import notice

JOIN_TIMEOUT = 600.0
"""Seconds for a join or a leave: etcd may have to copy its data first."""


def form_cluster(arguments: Arguments, run: str | None) -> ApiResponse[MigrationResult, None]:
    """Move the records of a single head to etcd, and return the agent's answer. Without a terminal, do not ask."""
    doing = "form a cluster"
    lines = [
        "This head is alone, and keeps its records in SQLite. In a cluster they are in etcd.",
        "A backup is written first. The agent restarts. Services are not affected.",
    ]
    if sys.stdin.isatty():
        arguments.display.confirm(doing, notice(*lines))
    else:
        for line in lines:
            eprint(line)
    reply = request(arguments.agent, FORM_CLUSTER, doing=doing)
    wait_for_restart(arguments.agent, run, doing)
    return reply


def read_ca_sha256(agent: AgentEndpoint, doing: str) -> str:
    """Return the SHA-256 of this head's CA, the first certificate in its `ca_pem`."""
    first = get_cluster_info(agent, doing).ca_pem.strip().partition(ssl.PEM_FOOTER)[0]
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(first + ssl.PEM_FOOTER)).hexdigest()
