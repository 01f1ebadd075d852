"""cw-headctl status: requests the report of a head, and the services of all heads."""

import time
from collections.abc import Mapping

from msgspec import structs

from agent.base.api.endpoint import AnyEndpoint
from agent.ctl.client.agent_info import DOCTOR_TIMEOUT, get_doctor_report
from agent.ctl.client.api import decode, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.parallel import run_in_parallel
from agent.ctl.client.service_decoding import to_service
from agent.ctl.client.version_skew import explain_unknown_format
from agent.ctl.commands.shared.findings import read_findings
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.status import views
from agent.ctl.commands.status.results import Status
from agent.ctl.display.errors import CliError, after_changes, degraded_if
from agent.ctl.display.result import Result, View
from agent.doctor.wire import IGNORE_FINDING, UNIGNORE_FINDING, Report
from agent.services.wire import LIST_SERVICES, Service

_SERVICES_TIMEOUT = 3.0
"""Seconds for the answer of a head."""


def show_status(arguments: Arguments) -> Result[Status]:
    """Show this head, the findings, and the cluster. Degraded if there are findings that are not ignored."""
    changed = _change_ignored(arguments)
    with after_changes(changed):
        raw_report = get_doctor_report(arguments.agent, "show the status")
    status = Status(_decode_report(raw_report), time.time())
    if not (arguments.all_heads or arguments.json or status.no_services_reason):
        status = _add_services(arguments, status)
    pipe_view, terminal_view = _select_views(arguments)
    return Result(
        status, pipe_view, terminal_view, json=raw_report, exit_status=degraded_if(status.problems), changed=changed
    )


def _select_views(arguments: Arguments) -> tuple[View[Status], View[Status]]:
    if arguments.all_heads:
        return views.row_for_pipe, views.row_for_terminal
    if arguments.watch:
        return views.status_for_pipe, views.status_for_watch
    return views.status_for_pipe, views.status_for_terminal


def _change_ignored(arguments: Arguments) -> bool:
    """Apply --ignore and --unignore. Return whether that has changed something."""
    changed = False
    endpoints: dict[str, AnyEndpoint] = {"ignore": IGNORE_FINDING, "unignore": UNIGNORE_FINDING}
    for verb, endpoint in endpoints.items():
        if finding_id := getattr(arguments, verb):
            doing = f"{verb} finding {finding_id}"
            with after_changes(changed):
                reply = request(arguments.agent, endpoint.at(finding_id), doing=doing, timeout=DOCTOR_TIMEOUT)
            changed |= reply.changed
    return changed


def _decode_report(raw_report: Mapping[str, object]) -> Report:
    """Findings are read as `doctor` reads them, so that a newer agent's advice is at worst plain text."""
    report = decode({**raw_report, "findings": ()}, Report)
    return structs.replace(report, findings=tuple(read_findings(raw_report)))


def _add_services(arguments: Arguments, status: Status) -> Status:
    """Ask each head that is not down for its services. The findings cover only those of one head."""
    own_uid = status.report.uid
    agents = {}
    for member in status.heads:
        if member.uid == own_uid:
            agents[member.uid] = arguments.agent
        elif member.state != "down":
            agents[member.uid] = arguments.agent.on(member.uid)
    answers = run_in_parallel(lambda uid: _request_services(agents[uid]), agents)
    troubled = {uid for uid, services in answers.items() for service in services or () if service.level != "ok"}
    names = status.names
    columns = arguments.display.sort_heads(sorted(names, key=names.__getitem__))
    return structs.replace(
        status,
        services={uid: answers.get(uid) for uid in columns},
        troubled=arguments.display.sort_heads(sorted(troubled - {own_uid})),
    )


def _request_services(agent: AgentEndpoint) -> list[Service] | None:
    doing = "list the services"
    try:
        with explain_unknown_format(agent, doing):
            reply = request(agent, LIST_SERVICES, doing=doing, timeout=_SERVICES_TIMEOUT)
            return [to_service(row) for row in reply.raw_data]
    except CliError:
        return None
