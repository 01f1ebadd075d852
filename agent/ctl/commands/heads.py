"""cw-headctl heads."""

from __future__ import annotations

import time
from argparse import ArgumentParser, Namespace
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from agent.base.advice import Message, Part, Text, ctl, head, moment
from agent.base.head_names import name_heads
from agent.ctl.agent_client import ApiResponse, decode, get_cluster_info, request, wait_for_restart
from agent.ctl.confirmed_plan import accepts_plan
from agent.ctl.display.output import check_plan_not_grown, confirm, format_count, is_for_screen, sort_heads
from agent.ctl.head_lookup import find_head, find_roles, with_witnesses
from agent.ctl.images.sole_files import KEEP_ITS_DISK, as_field, describe_sole_files, request_sole_files
from agent.ctl.parser import add_command, add_config_option, add_subcommands, parse_seconds, set_command
from agent.ctl.recovery import describe_recovery, describe_source
from agent.ctl.result import CliError, CommandResult, ExitStatus, degraded_if
from agent.ctl.screen import Column, Extra, Labelled, Line, Prose, Table, Variant, Verbatim, age, natural_key
from agent.doctor.wire import SHOW_REPORT
from agent.heads.wire import (
    BEGIN_MAINTENANCE,
    CHECK_STOP,
    END_MAINTENANCE,
    EVICT_DOWN,
    EVICT_HEAD,
    EVICT_PLANNED,
    LIST_DOWN,
    LIST_HEADS,
    SHOW_HEAD,
    DownHead,
    EvictionMeta,
    EvictionRequest,
    HeadsMeta,
    HeadSummary,
    KeptHead,
    MaintenanceRequest,
    RecordSource,
    StopCheck,
    WarningsMeta,
)

_STATE_ORDER = ("down", "unknown", "suspect", "maintenance", "up")
_HIDDEN = ("ca_pem", "generation", "edition", "joined_with")
"""Fields of a head that only --json shows: a long one, and three constants."""
_EXACT = ("uid", "description", "ssh_public")
"""Fields that a terminal shows as they are."""
_TIMES = ("joined", "maintenance", "last_seen", "since")
_ROLES_TIMEOUT = 5.0
_POLL_INTERVAL = 0.5
"""Seconds between two requests of --wait."""
_DISTRUST = "Do not trust its copies. Upload these files again."
_NO_MAJORITY = "The database has no quorum here. This head itself may be cut off from the others."


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl heads` alone lists the heads."""
    set_command(parser, list_heads)
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_heads, "List the heads, the worst state first; status 3 if one is not up")
    show = add_command(commands, "show", show_head, "Show all fields of a head; status 3 if it is not up")
    show.add_argument("uid", metavar="HEAD", nargs="?", default="self", help="default: this head")
    add_command(commands, "down", list_down, "List the heads that are down or unknown; status 3 if there are any")

    summary = "Check whether it is safe to shut down a head now; status 3 if the cluster needs it"
    stop = add_command(commands, "ok-to-stop", check_stop, summary, scope="one head")
    stop.add_argument("uid", metavar="HEAD", nargs="?", default="self", help="default: this head")
    stop.add_argument(
        "--wait", metavar="SECONDS", type=parse_seconds, default=0.0, help="poll until it is safe, with this timeout"
    )

    summary = "Put a head into maintenance: no alerts, no removal, no restarts of services"
    maintenance = add_command(commands, "maintenance", set_maintenance, summary, scope="one head")
    maintenance.add_argument("uid", metavar="HEAD", help="self for this head")
    time = maintenance.add_mutually_exclusive_group(required=True)
    time.add_argument("--for", metavar="TIME", help="how long, such as 30min, 4h or 1d")
    time.add_argument("--end", action="store_true", help="end it now")

    summary = "Remove a head that will not come back, or all that are down; status 3 if one of them was kept"
    removal = add_command(commands, "evict", evict, summary, scope="one head")
    which = removal.add_mutually_exclusive_group(required=True)
    which.add_argument("uid", metavar="HEAD", nargs="?", help="remove this head, whatever its state is")
    which.add_argument("--down", action="store_true", help="remove all heads that are down")
    removal.add_argument(
        "--compromised",
        action="store_true",
        help="also revoke its tokens and all unused join tokens, and check which heads it could have added (root only)",
    )
    removal.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    removal.add_argument(
        "--force", action="store_true", help="with --down, in a cluster of two: continue with this head alone"
    )
    add_config_option(removal)


def list_heads(arguments: Namespace) -> CommandResult:
    """List the heads. Degraded if one is not up, or if the database has no quorum."""
    reply = request(arguments.agent, LIST_HEADS, doing="list the heads")
    heads, meta = reply.data, reply.meta
    witnesses = decode(meta.get("witnesses", {}), dict[str, HeadSummary])
    lines: list[Line] = [Variant(f"Witness {uid}, {one.description}: {one.state}") for uid, one in witnesses.items()]
    if problem := meta.get("problem"):
        lines.append(_capitalize(Message.from_steps(meta.get("problem_steps", ()), problem)))
    elif meta["standing"] == "minority":
        lines.append(_NO_MAJORITY)
    if reply.stale_seconds is not None:
        lines.append(
            f"The list is {reply.stale_seconds:.0f} s old (stale): the database has no quorum, and is read-only."
        )
    return CommandResult(
        reply.raw_data,
        ("uid", "state", "description", "heard by", "last seen", "since", "url"),
        [_head_row(uid, heads[uid], reply) for uid in sorted(heads, key=lambda uid: (_rank(heads[uid].state), uid))],
        lines,
        degraded_if(problem or reply.stale_seconds is not None or not _all_up(heads | witnesses)),
        is_keyed=True,
        screen=_head_table(arguments, reply) if is_for_screen(arguments) else None,
    )


def show_head(arguments: Namespace) -> CommandResult:
    """Show the fields of a head. Degraded if it is not up."""
    reply = _get_head(arguments, Message("show {}", head(arguments.uid, "head ")))
    fields = [(name, value) for one in reply.raw_data.values() for name, value in one.items() if name not in _HIDDEN]
    rows = [(name, _format_value(value)) for name, value in fields]
    lines = [_field_line(name, value) for name, value in fields]
    return CommandResult(
        reply.raw_data,
        ("field", "value"),
        rows,
        [Variant(None, *lines)],
        degraded_if(not _all_up(reply.data)),
        is_keyed=True,
        screen=Table((), ()),
    )


def list_down(arguments: Namespace) -> CommandResult:
    """List the heads that are down. Degraded if there are some, also unknown ones, or if there is no quorum."""
    reply = request(arguments.agent, LIST_DOWN, doing="list the heads that are down")
    down, meta = reply.data, reply.meta
    unknown = meta["unknown"]
    lines: list[Line] = [] if reply.raw_data else ["No head is down."]
    if meta["standing"] == "minority":
        lines.append(_NO_MAJORITY)
    if unknown:
        lines.append(Message("Unknown: {}.", Message.join(", ", map(head, sort_heads(arguments, unknown)))))
    if reply.stale_seconds is not None:
        lines.append("The database has no quorum: this is only this head's view, and no head can be removed.")
    elif reply.raw_data:
        lines.append(Message("If a head will not come back, remove it with `{}`.", ctl("heads", "evict", "--down")))
    return CommandResult(
        reply.raw_data,
        ("uid", "down since", "last seen", "description"),
        [(one.uid, one.down_since, one.last_seen, one.description) for one in down],
        lines,
        degraded_if(reply.raw_data or unknown or reply.stale_seconds is not None),
        screen=_down_table(arguments, down),
    )


def check_stop(arguments: Namespace) -> CommandResult:
    """Tell whether a head may be shut down. Degraded if not. --wait also waits for an agent that is starting."""
    deadline = time.monotonic() + arguments.wait
    while True:
        is_last = time.monotonic() >= deadline
        try:
            reply = _request_stop_check(arguments)
        except CliError as err:
            if is_last or not (err.exit_status is ExitStatus.UNREACHABLE or err.http_status == 503):
                raise
        else:
            check = reply.data
            files = describe_sole_files({check.uid: check.sole_files})
            if check.ok:
                line = Message("{} may be stopped: {}.", head(check.uid), check.reason)
                return CommandResult(reply.raw_data, lines=[line, *files])
            if is_last:
                line = Message("{} must keep running: {}. To see why: {}", head(check.uid), check.reason, ctl("status"))
                return CommandResult(reply.raw_data, lines=[line, *files], exit_status=ExitStatus.DEGRADED)
        time.sleep(_POLL_INTERVAL)


def _request_stop_check(arguments: Namespace) -> ApiResponse[StopCheck, None]:
    doing = Message("check {}", head(arguments.uid, "head "))
    try:
        return request(arguments.agent, CHECK_STOP.at(_find_uid(arguments)), doing=doing)
    except CliError as err:
        if not err.lacks_route:
            raise
    raise CliError(
        Message("cannot {}: the agent is older than 0.3.0. Ask on an upgraded head, or run: {}", doing, ctl("status"))
    )


def set_maintenance(arguments: Namespace) -> CommandResult:
    """Begin or end the maintenance of a head."""
    duration = vars(arguments)["for"]
    uid = _find_uid(arguments)
    doing = Message("{} the maintenance of {}", "begin" if duration else "end", head(arguments.uid, "head "))
    if duration:
        reply = request(arguments.agent, BEGIN_MAINTENANCE.at(uid), MaintenanceRequest(duration), doing=doing)
    else:
        reply = request(arguments.agent, END_MAINTENANCE.at(uid), doing=doing)
    done = reply.data
    state = (
        Message("in maintenance {}", moment(done.maintenance, "until ")) if done.maintenance else "not in maintenance"
    )
    return CommandResult(reply.raw_data, lines=[Message("{} is {}", head(done.uid), state)], changed=reply.changed)


def evict(arguments: Namespace) -> CommandResult:
    """Remove one head, or all that are down."""
    from agent.ctl.compromised_head import check_options, evict_compromised  # It loads the configuration.

    if arguments.compromised:
        check_options(arguments)
    if arguments.down:
        return _evict_down(arguments)
    doing = Message("remove {}", head(arguments.uid, "head "))
    try:
        ((uid, fields),) = _get_head(arguments, doing).raw_data.items()
    except CliError as err:
        if not arguments.compromised or err.http_status != 404:
            raise
        uid, fields = arguments.uid, {"uid": arguments.uid, "description": "", "state": "not in the cluster any more"}
    one = decode(fields, HeadSummary)
    name = one.description or "without a description"
    lines: list[Line] = [
        Variant(
            f"1 head leaves the cluster permanently: {uid}, {name}, {one.state}.",
            f"1 head leaves the cluster permanently: {name}, {one.state}, uid {uid}.",
        ),
        "Its certificate and its tokens are refused from then on.",
    ]
    if arguments.compromised:
        lines.append("All unused join tokens are revoked. Then confirm the heads that it could have added or changed.")
    sole_files = request_sole_files(arguments.agent, uid)
    lines += describe_sole_files(sole_files, _DISTRUST if arguments.compromised else "")
    plan = CommandResult({"removed": [fields], "kept": []} | as_field(sole_files), lines=lines)
    if arguments.dry_run:
        return plan
    confirm(arguments, doing, plan)
    if arguments.compromised:
        return evict_compromised(arguments, uid, one.joined)
    sole_files = request(arguments.agent, EVICT_HEAD.at(uid), doing=doing).raw_meta.get("sole_files", {})
    return CommandResult(
        uid,
        lines=[_say_removed(uid, one.description, f"Removed {uid}"), *describe_sole_files(sole_files, KEEP_ITS_DISK)],
        changed=True,
    )


def _evict_down(arguments: Namespace) -> CommandResult:
    agent, doing = arguments.agent, "remove the heads that are down"
    dry_run = EVICT_DOWN.query(dry_run=True, force=arguments.force)
    reply = request(agent, dry_run, doing=doing)
    if down := reply.data:
        kept, lines = reply.envelope["kept"], _say_kept(reply)
        lines.append(f"{format_count(len(reply.raw_data), 'head')} would be removed permanently.")
        sole_files = reply.raw_meta.get("sole_files", {})
        lines += describe_sole_files(sole_files)
        if arguments.force:
            lines.append("If this head cannot write to the database, it continues alone. Keep the other head off.")
            if reply.meta["alone"]:
                lines += describe_recovery(agent)
        rows = [(one.uid, one.last_seen, one.description) for one in down]
        columns = ("uid", "last seen", "description")
        data = {"removed": reply.raw_data, "kept": kept} | as_field(sole_files)
        plan = CommandResult(data, columns, rows, lines, screen=_down_table(arguments, down))
        if arguments.dry_run:
            return plan
        confirm(arguments, doing, plan)
        if not arguments.yes and not accepts_plan(reply):
            check_plan_not_grown(doing, reply.raw_data, request(agent, dry_run, doing=doing).raw_data, "uid")
        run = get_cluster_info(agent, doing).run
        if accepts_plan(reply):
            body = EvictionRequest(tuple(one.uid for one in down))
            reply = request(agent, EVICT_PLANNED.query(force=arguments.force), body, doing=doing)
        else:
            reply = request(agent, EVICT_DOWN.query(force=arguments.force), doing=doing)
        if reply.meta["alone"]:
            wait_for_restart(agent, run, doing)
    kept = reply.envelope["kept"]
    lines = [_say_removed(one.uid, one.description, f"Removed {one.uid}  {one.description}") for one in reply.data]
    lines += _say_kept(reply)
    if records := reply.raw_meta.get("records"):
        lines += describe_source(decode(records, RecordSource))
    sole_files = reply.raw_meta.get("sole_files", {})
    lines += describe_sole_files(sole_files)
    data = {"removed": reply.raw_data, "kept": kept} | as_field(sole_files)
    return CommandResult(
        data, lines=lines or ["No head is down."], exit_status=degraded_if(kept), changed=bool(reply.raw_data)
    )


def _say_removed(uid: str, description: str | None, in_pipe: str) -> Line:
    """The list of heads no longer has the name."""
    return Variant(in_pipe, f"Removed {description or uid}")


def _say_kept(reply: ApiResponse[list[DownHead], EvictionMeta]) -> list[Line]:
    kept = decode(reply.envelope["kept"], list[KeptHead])
    return [Message("Kept {}: {}", head(one.uid), Message.from_steps(one.steps, one.reason)) for one in kept]


def _capitalize(message: Message) -> Message:
    first, *rest = message.parts
    if isinstance(first, Part):
        first = replace(first, text=first.text[0].upper() + first.text[1:])
    return Message.of(first, *rest)


def _find_uid(arguments: Namespace) -> str:
    if arguments.uid == "self":
        return "self"
    return find_head(arguments.agent, arguments.uid)


def _get_head(arguments: Namespace, doing: Text) -> ApiResponse[dict[str, HeadSummary], WarningsMeta]:
    """Return the answer that has the head of the argument, by its uid."""
    reply = request(arguments.agent, SHOW_HEAD.at(_find_uid(arguments)), doing=doing)
    if not reply.raw_data:
        raise CliError(Message("cannot {}: there is no such head. To list the heads: {}", doing, ctl("heads")))
    return reply


def _rank(state: str) -> int:
    """A state that only a newer agent knows comes first."""
    return _STATE_ORDER.index(state) if state in _STATE_ORDER else -1


def _head_table(arguments: Namespace, reply: ApiResponse[dict[str, HeadSummary], HeadsMeta]) -> Table:
    heads = decode(with_witnesses(reply.envelope), dict[str, HeadSummary])
    names, roles, rows = name_heads(with_witnesses(reply.envelope)), _ask_roles(arguments, heads), []
    for uid, one in sorted(heads.items(), key=lambda item: (_rank(item[1].state), natural_key(names[item[0]]))):
        role = roles.get(uid)
        if uid not in reply.raw_data:
            role = "witness, leader" if role == "leader" else "witness"
        heard = _count_listeners(one.heard_by, reply) if one.heard_by else None
        row = (names[uid], one.state, age(one.since), role, heard, age(one.last_seen), one.version)
        rows.append((*row, urlsplit(one.url or "").hostname, one.description or None))
    columns: list[Column] = ["name", "state", "for", "role", "heard by", "last seen"]
    columns += [Extra("version"), Extra("address")]
    if any(not (one.description or names[uid]).startswith(names[uid]) for uid, one in heads.items()):
        columns.append(Prose("description"))  # It is not usable as a name.
    return Table(columns, [row[: len(columns)] for row in rows])


def _ask_roles(arguments: Namespace, uids: Collection[str]) -> dict[str, str]:
    """Return the roles in the database, which only the report has. A single head needs none."""
    from agent.doctor.wire import MembersLine  # A pipe gets no roles, and starts without it.

    if len(uids) == 1:
        return {}
    try:
        report = request(arguments.agent, SHOW_REPORT, doing="get the roles", timeout=_ROLES_TIMEOUT).raw_data
    except CliError:
        return dict.fromkeys(uids, "unknown")
    has_members = report.get("members") or (report.get("database") or {}).get("adopted")
    members = report.get("members") or {"voters": 0, "well": 0}
    return find_roles(decode(members, MembersLine)) if has_members else dict.fromkeys(uids, "unknown")


def _count_listeners(ages: dict[str, float], reply: ApiResponse[dict[str, HeadSummary], HeadsMeta]) -> str:
    others = len(reply.raw_data.keys() | ages.keys()) - 1  # A removed head still hears the others.
    timeout = reply.meta["timeout"]
    return f"{sum(seconds < timeout for seconds in ages.values())} of {others}"


def _down_table(arguments: Namespace, heads: list[DownHead]) -> Table:
    heads = sort_heads(arguments, heads, lambda one: one.uid)
    rows = [(one.uid, age(one.down_since), age(one.last_seen), one.uid) for one in heads]
    return Table(("head", "down for", "last seen", Extra("uid")), rows)


def _head_row(
    uid: str, one: HeadSummary, reply: ApiResponse[dict[str, HeadSummary], HeadsMeta]
) -> tuple[str | None, ...]:
    last = min(one.heard_by.values(), default=0.0)
    heard = None
    if one.heard_by and one.state == "down":
        heard = f"not for {last:.1f} s"
    elif one.heard_by:
        heard = f"{_count_listeners(one.heard_by, reply)}, {last:.1f} s ago"
    return (uid, one.state, one.description, heard, one.last_seen, one.since, one.url)


def _field_line(name: str, value: Any) -> Line:
    label, text = f"{name:<12}  ", _format_value(value) or "-"
    if name in _EXACT:
        return Verbatim(label + text)
    if value and name in _TIMES:
        return Labelled(label, Message.of(moment(text)))
    if value and name == "heard_by":
        return Labelled(label, Message.join(", ", (Message("{}: {}", head(uid), ago) for uid, ago in value.items())))
    return Labelled(label, text)


def _format_value(value: Any) -> str | None:
    if isinstance(value, dict):
        return ", ".join(f"{key}: {_format_value(inner)}" for key, inner in value.items()) or None
    if isinstance(value, list):
        return ", ".join(str(_format_value(item)) for item in value) or None
    return None if value is None else str(value)


def _all_up(heads: Mapping[str, HeadSummary]) -> bool:
    return all(one.state in ("up", "maintenance") for one in heads.values())
