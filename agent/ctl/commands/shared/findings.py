"""Reads the findings of an agent's report, and formats findings for people."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import fields
from typing import Any, NamedTuple

from agent.base.text.advice import Message, head, read_steps
from agent.ctl.client.agent_info import get_doctor_report
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.blocks import Labelled, Line, Variant, Verbatim
from agent.ctl.display.formats import format_count
from agent.doctor.finding import Finding, FindingAction, Level

_INDENT = " " * 9
_IGNORED = "ignored  "


class AgentReport(NamedTuple):
    """The findings of an agent, and who has made them. They are read without msgspec, for `doctor`."""

    uid: str | None
    version: str | None
    findings: list[Finding]
    host_name: str | None = None


def request_report(agent: AgentEndpoint, doing: str) -> AgentReport:
    """Ask the agent for its findings. Raises CliError."""
    report = get_doctor_report(agent, doing)
    return AgentReport(report.get("uid"), report.get("version"), read_findings(report), report.get("host_name"))


def read_findings(report: Mapping[str, Any]) -> list[Finding]:
    """Return the findings of a report."""
    return [_read_finding(given) for given in report["findings"]]


def _read_finding(given: Mapping[str, Any]) -> Finding:
    """Leave out unknown fields: the agent may be newer than this command."""
    values = {field.name: given[field.name] for field in fields(Finding) if field.name in given}
    if action := given.get("action"):
        values["action"] = FindingAction(action["title"], action["method"], action["path"], action["body"])
    values |= {name: tuple(given.get(name, ())) for name in ("journal", "items")}
    values |= {name: read_steps(given.get(name)) for name in ("steps", "detail_steps")}
    values["level"] = Level(given["level"])
    return Finding(**values)


def format_findings(findings: Iterable[Finding]) -> list[Line]:
    """Return a line for each finding, and below it a line with the next steps, unless it is ignored."""
    return [line for finding in findings for line in _format_finding(finding)]


def _format_finding(finding: Finding) -> Iterator[Line]:
    id_ = f" [{finding.id}]" if finding.id else ""
    subject = Message.join(", ", map(head, finding.subject.split(", ")))  # What is not a head keeps its text.
    sentence = Message(t"{finding.check}, {subject}: {finding.description}{id_}")
    if finding.ignored:
        id_first = Message(t"{finding.check}, {subject}{id_}: {finding.description}")
        yield Variant(Labelled(_IGNORED, sentence), Labelled(_IGNORED, id_first, may_cut=True))
        return
    yield Labelled(f"{finding.level:<8} ", sentence)
    for line in finding.journal:
        yield Labelled(f"{_INDENT}| ", line)
    if finding.todo:
        yield Labelled(f"{_INDENT}-> ", finding.advice)
    shown_commands = Message.of(finding.description, finding.advice).commands
    if finding.command and finding.command not in map(str, shown_commands):
        yield Variant(None, Verbatim(finding.command))  # As from an agent that sends no steps.


def summarize(findings: Sequence[Finding]) -> str:
    """Count the checks, and the problems among them."""
    levels = [finding.level for finding in findings if not finding.ignored]
    failed = levels.count(Level.FAILED)
    warnings = levels.count(Level.WARNING)
    ignored = len(findings) - len(levels)
    parts = [format_count(len(findings), "check")]
    if failed or warnings:
        parts.append(f"{failed} failed, {format_count(warnings, 'warning')}")
    else:
        parts.append("all well")
    if ignored:
        parts.append(f"{ignored} ignored")
    return f"{', '.join(parts)}."
