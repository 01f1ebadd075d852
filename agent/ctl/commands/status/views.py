"""The output of `status`: a page for one head, or a row for each with --all-heads."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from agent.base.text.advice import Message, Text, ctl, head
from agent.base.text.formatting import join_some
from agent.ctl.commands.shared.findings import format_findings
from agent.ctl.commands.shared.head_states import STATE_ORDER, find_roles
from agent.ctl.commands.status import figures
from agent.ctl.commands.status.grid import format_grid
from agent.ctl.commands.status.results import Status
from agent.ctl.display.blocks import Block, Extra, Labelled, Line, Table, map_messages
from agent.ctl.display.formats import format_count, natural_key
from agent.ctl.display.head_naming import name_in_message
from agent.doctor.finding import worst_level
from agent.doctor.wire import HeadLine

_ALL_WELL = "Everything is well."
_PENDING_STATES = ("starting", "unchecked", "unknown")
"""States of a service that need not be a finding, and are no evidence that it is well."""


def status_for_pipe(status: Status) -> Iterator[Block]:
    """Render the findings first. The table has the uids of the heads, and the sentences their names."""
    report = status.report
    yield f"{report.description or 'this head'}  {report.uid}  version {report.version}"
    if report.cluster:
        yield ", ".join(filter(None, (f"cluster {report.cluster}", report.standing)))
    yield ""
    yield from _with_names(status, _summarize(status))
    yield ""
    rows = [
        (member.description or member.uid, member.state, _count_listeners(member), member.version, member.uid)
        for member in sorted(status.heads, key=lambda member: (STATE_ORDER.index(member.state), member.uid))
    ]
    yield Table(("head", "state", "heard by", "version", "uid"), rows)
    yield ""
    yield from _label_known(
        ("services", status.no_services_reason or figures.format_services(report.services, "up")),
        ("database", figures.format_database(report.database, report.members)),
        ("voters", figures.format_voters(report.members, status.names)),
        ("file store", figures.format_store(report.store)),
    )
    yield from _describe_upkeep(status)
    if report.backup:
        yield from _label_known(("", report.backup.path))
    yield from _with_names(status, _describe_services(status))


def _with_names(status: Status, blocks: Iterable[Block]) -> list[Block]:
    """Name the heads in sentences, which people read in a pipe too, as in cron's mail."""
    names = status.names
    return map_messages(list(blocks), partial(name_in_message, lambda uid: names.get(uid, uid)))


def status_for_terminal(status: Status) -> list[Block]:
    """Render the findings last, so that they do not scroll out of sight."""
    return [_format_title(status), "", *_describe_cluster(status), "", *_summarize(status)]


def status_for_watch(status: Status) -> list[Block]:
    """Render the findings first, because --watch cuts off what does not fit the terminal."""
    return [_format_title(status), "", *_summarize(status), "", *_describe_cluster(status)]


def row_for_pipe(status: Status) -> Iterator[Block]:
    """Render the head as one row, and its findings."""
    row = _format_row(status, figures.format_services(status.report.services, "up"))
    yield Table(("status", "services", "database", "store", "certificate", "last backup"), [row])
    yield from _with_names(status, format_findings([*status.problems, *status.ignored]))


def row_for_terminal(status: Status) -> Iterator[Block]:
    """Render the head as one short row, and its findings."""
    ready = "unknown"
    if services := status.report.services:
        ready = f"{services.ready} of {services.expected} ready"
    yield Table(
        ("status", "services", "database", "store", Extra("cert"), Extra("backup")), [_format_row(status, ready)]
    )
    yield from format_findings([*status.problems, *status.ignored])


def _format_row(status: Status, services: Text | None) -> Sequence[object]:
    report = status.report
    database = None
    if report.database:
        database = report.database.kind
        if report.members:
            database += f", {report.members.well} of {report.members.voters}"
    return (
        worst_level(status.problems),
        services,
        database,
        report.store and f"{report.store.used:.0f} %",
        figures.format_certificate_days(report.certificate),
        figures.format_backup_age(report.backup, status.now),
    )


def _format_title(status: Status) -> Text:
    report = status.report
    if not status.heads:
        return f"this head, version {report.version}"
    parts: list[object] = [head(report.uid), f"version {report.version}"]
    if len(status.heads) > 1:
        parts += [f"cluster of {len(status.heads)}", report.standing]
    return Message.join(", ", filter(None, parts))


def _describe_cluster(status: Status) -> Iterator[Block]:
    """Render the heads, the figures and the services for a terminal. The voters are in the table."""
    report = status.report
    names = status.names
    roles = find_roles(report.members)
    heads = sorted(
        status.heads, key=lambda member: (STATE_ORDER.index(member.state), natural_key(names[member.uid]), member.uid)
    )
    rows = [
        (member.uid, member.state, roles.get(member.uid), _count_listeners(member), member.version) for member in heads
    ]
    yield Table(("head", "state", "role", "heard by", Extra("version")), rows)
    yield ""
    yield from _label_known(
        ("services", status.no_services_reason or figures.format_services(report.services, "ready") or "unknown"),
        ("database", figures.format_database(report.database, report.members)),
        ("file store", figures.format_store(report.store, with_age=True)),
    )
    yield from _describe_upkeep(status)
    yield from _describe_services(status)


def _describe_upkeep(status: Status) -> list[Line]:
    return _label_known(
        ("trash", figures.format_trash(status.report.store)),
        ("certificate", figures.format_certificate(status.report.certificate)),
        ("last backup", figures.format_backup(status.report.backup, status.now)),
    )


def _label_known(*rows: tuple[str, Text | None]) -> list[Line]:
    return [Labelled(f"{label:<12} ", text) for label, text in rows if text]


def _count_listeners(member: HeadLine) -> str | None:
    if not member.others:
        return None
    return f"{member.heard_by} of {member.others}"


def _describe_services(status: Status) -> Iterator[Block]:
    """Render the grid. The findings are those of one head, so point to other heads with problems."""
    if grid := list(format_grid(status.names, status.services)):
        yield ""
        yield from grid
    if not status.troubled:
        return
    if len(status.troubled) == 1:
        advice = ctl("--head", status.names[status.troubled[0]], "status")
    else:
        advice = ctl("--all-heads", "status")
    names = Message.join(", ", map(head, status.troubled))
    yield Message(t"A service on {names} needs attention. To see why: {advice}")


def _summarize(status: Status) -> Iterator[Line]:
    yield _format_verdict(status)
    yield from format_findings([*status.problems, *status.ignored])


def _format_verdict(status: Status) -> str:
    if status.problems:
        return f"{format_count(len(status.problems), 'thing')} to act on:"
    if status.troubled:
        return "This head is well, but a service on another one is not."
    pending = set()
    for services in status.services.values():
        if services is None:
            return "This head is well, but the services of some heads are not known."
        pending |= {service.name for service in services if service.state in _PENDING_STATES}
    if pending:
        return f"Nothing to act on, but not yet known to be ready: {join_some(sorted(pending))}."
    return _ALL_WELL
