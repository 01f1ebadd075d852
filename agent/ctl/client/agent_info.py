"""What an agent says about itself: its version, its database and its report."""

from typing import Any

from agent.base.api import basic_endpoints
from agent.base.text.advice import Text
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
lazy from agent.cluster.wire import SHOW_PEER_URL, AgentSummary  # `doctor` needs no msgspec.

DOCTOR_TIMEOUT = 15.0
"""Seconds for the agent's checks. They end within two."""


def get_cluster_info(agent: AgentEndpoint, doing: Text) -> AgentSummary:
    """Return the database, the CA, the version and the `run` of the agent. Raises CliError."""
    return request(agent, SHOW_PEER_URL, doing=doing, timeout=10.0).data


def get_doctor_report(agent: AgentEndpoint, doing: Text) -> dict[str, Any]:
    """Return the agent's report on its head. Raises CliError."""
    return dict(request(agent, basic_endpoints.SHOW_REPORT, doing=doing, timeout=DOCTOR_TIMEOUT).raw_data)
