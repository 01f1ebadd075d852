"""Explains what an agent before 0.3.0 cannot do with services."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from agent.base.text.service_names import is_pattern
from agent.ctl.client.agent_info import get_cluster_info, get_doctor_report
from agent.ctl.client.compat import is_old_version
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError, ExitStatus


@contextmanager
def explain_patterns(agent: AgentEndpoint, names: Sequence[str], doing: str) -> Iterator[None]:
    """An agent of 0.2 takes a pattern for a wrong name."""
    try:
        yield
    except CliError as err:
        has_patterns = err.http_status == 422 and any(map(is_pattern, names))
        if has_patterns and is_old_version(get_cluster_info(agent, doing).version):
            reason = "the agent is older than 0.3.0, and takes no patterns. Name each service"
            raise CliError(f"cannot {doing}: {reason}", ExitStatus.USAGE) from None
        raise


def check_can_roll(agent: AgentEndpoint, version: str | None, names: Sequence[str]) -> None:
    """Raise CliError if the agent is too old for a rolling restart of these services."""
    if not is_old_version(version):
        return
    if any(map(is_pattern, names)):
        raise CliError("its agent is older than 0.3.0, and takes no patterns")
    if any(one["check"] == "health checks" for one in get_doctor_report(agent, "examine it")["findings"]):
        raise CliError("it has health checks, and its agent is older than 0.3.0 and cannot run them on request")
