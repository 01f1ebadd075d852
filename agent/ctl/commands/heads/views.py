"""The output of `heads ls`, `show`, `down`, `ok-to-stop` and `maintenance`."""

from collections.abc import Iterator, Mapping, Sequence
from urllib.parse import urlsplit

from agent.base.text.advice import Message, ctl, head, moment
from agent.ctl.commands.heads.results import DownList, HeadList
from agent.ctl.commands.shared.head_states import STATE_ORDER
from agent.ctl.commands.shared.sole_files import describe_sole_files
from agent.ctl.display.blocks import Block, Column, Extra, Labelled, Line, Prose, Table, Variant, Verbatim, age
from agent.ctl.display.formats import capitalize, natural_key
from agent.heads.wire import DownHead, HeadSummary, Maintenance, StopCheck
from agent.peers.head_status import QuorumState

_HIDDEN_FIELDS = ("ca_pem",)
"""Only --json shows these, because they are long."""
_VERBATIM_FIELDS = ("uid", "description", "ssh_public")
_TIME_FIELDS = ("joined", "maintenance", "last_seen", "since")
_MAY_BE_CUT_OFF = "This head itself may be cut off from the others."
_NO_MAJORITY = f"The database has no quorum here. {_MAY_BE_CUT_OFF}"


def heads_for_pipe(listed: HeadList) -> Iterator[Block]:
    """Render the heads by state and uid, and the witnesses below them."""
    rows = []
    for uid in sorted(listed.heads, key=lambda uid: (_rank(listed.heads[uid]), uid)):
        member = listed.heads[uid]
        heard = _format_last_heartbeat(member, listed)
        rows.append((uid, member.state, member.description, heard, member.last_seen, member.since, member.url))
    yield Table(("uid", "state", "description", "heard by", "last seen", "since", "url"), rows)
    for uid, witness in listed.witnesses.items():
        yield f"Witness {uid}, {witness.description}: {witness.state}"
    yield from _describe_quorum(listed)


def heads_for_terminal(listed: HeadList) -> Iterator[Block]:
    """Render the heads and the witnesses by state and name, with their roles."""
    members = {**listed.heads, **listed.witnesses}
    names = listed.names
    columns: list[Column] = ["name", "state", "for", "role", "heard by", "last seen"]
    columns += [Extra("version"), Extra("address")]
    if any(member.description and not member.description.startswith(names[uid]) for uid, member in members.items()):
        columns.append(Prose("description"))  # It is not usable as a name.
    rows = []
    for uid in sorted(members, key=lambda uid: (_rank(members[uid]), natural_key(names[uid]))):
        member = members[uid]
        row = (
            names[uid],
            member.state,
            age(member.since),
            _format_role(uid, listed),
            _count_listeners(member, listed),
            age(member.last_seen),
            member.version,
            urlsplit(member.url or "").hostname,
            member.description or None,
        )
        rows.append(row[: len(columns)])
    yield Table(columns, rows)
    yield from _describe_quorum(listed)


def _rank(member: HeadSummary) -> int:
    if member.state in STATE_ORDER:
        return STATE_ORDER.index(member.state)
    return -1  # A state that only a newer agent knows comes first.


def _format_role(uid: str, listed: HeadList) -> str | None:
    role = listed.roles.get(uid)
    if uid in listed.heads:
        return role
    if role == "leader":
        return "witness, leader"
    return "witness"


def _count_listeners(member: HeadSummary, listed: HeadList) -> str | None:
    if not member.heard_by:
        return None
    listeners = sum(seconds < listed.heartbeat_timeout for seconds in member.heard_by.values())
    others = len({*listed.heads, *member.heard_by}) - 1  # A removed head still hears the others.
    return f"{listeners} of {others}"


def _format_last_heartbeat(member: HeadSummary, listed: HeadList) -> str | None:
    if not member.heard_by:
        return None
    seconds = min(member.heard_by.values())
    if member.state == "down":
        return f"not for {seconds:.1f} s"
    return f"{_count_listeners(member, listed)}, {seconds:.1f} s ago"


def _describe_quorum(listed: HeadList) -> Iterator[Line]:
    if listed.problem:
        yield capitalize(listed.problem)
    elif listed.standing is QuorumState.MINORITY:
        yield _NO_MAJORITY


def record_for_pipe(record: Mapping[str, object]) -> Iterator[Block]:
    """Render the fields of a head as a table."""
    rows = [(name, _format_value(value)) for name, value in record.items() if name not in _HIDDEN_FIELDS]
    yield Table(("field", "value"), rows)


def record_for_terminal(record: Mapping[str, object]) -> list[Block]:
    """Render the fields of a head as lines, with ages and the names of heads."""
    return [_format_field(name, value) for name, value in record.items() if name not in _HIDDEN_FIELDS]


def _format_field(name: str, value: object) -> Line:
    label = f"{name:<12}  "
    text = _format_value(value) or "-"
    if name in _VERBATIM_FIELDS:
        return Verbatim(label + text)
    if value and name in _TIME_FIELDS:
        return Labelled(label, Message.of(moment(text)))
    if value and name == "heard_by" and isinstance(value, dict):
        return Labelled(label, Message.join(", ", (Message(t"{head(uid)}: {ago}") for uid, ago in value.items())))
    return Labelled(label, text)


def _format_value(value: object) -> str | None:
    if value is None:
        return None
    if isinstance(value, dict):
        return ", ".join(f"{key}: {_format_value(inner)}" for key, inner in value.items()) or None
    if isinstance(value, list):
        return ", ".join(str(_format_value(item)) for item in value) or None
    return str(value)


def down_for_pipe(listed: DownList) -> Iterator[Block]:
    """Render the heads that are down with uids and times."""
    rows = [(down.uid, down.down_since, down.last_seen, down.description) for down in listed.down]
    yield Table(("uid", "down since", "last seen", "description"), rows)
    yield from _explain_down(listed)


def down_for_terminal(listed: DownList) -> Iterator[Block]:
    """Render the heads that are down with names and ages."""
    yield tabulate_down(listed.down)
    yield from _explain_down(listed)


def tabulate_down(heads: Sequence[DownHead]) -> Table:
    """Return a terminal's table of heads that are down."""
    rows = [(down.uid, age(down.down_since), age(down.last_seen), down.uid) for down in heads]
    return Table(("head", "down for", "last seen", Extra("uid")), rows)


def _explain_down(listed: DownList) -> Iterator[Line]:
    unknown = Message.join(", ", map(head, listed.unknown))
    if not listed.down:
        yield _explain_empty_list(listed, unknown)
    if listed.standing is QuorumState.MINORITY:
        yield Variant(_NO_MAJORITY, _MAY_BE_CUT_OFF)
    if unknown:
        line = Message(t"Unknown: {unknown}.")
        yield line if listed.down else Variant(line)  # The first line has named them, but scripts read this one.
    if not listed.has_quorum:
        yield "The database has no quorum: this is only this head's view, and no head can be removed."
    elif listed.down:
        yield Message(t"If a head will not come back, remove it with `{ctl('heads', 'evict', '--down')}`.")


def _explain_empty_list(listed: DownList, unknown: Message) -> Line:
    """Only a head with a quorum that hears all others knows that none is down."""
    undecided = "This head cannot decide alone which heads are down."
    if not unknown:
        return "No head is down." if listed.has_quorum else undecided
    if listed.has_quorum:
        return Message(t"No answer from {unknown}, and no verdict yet.")
    return Message(t"No answer from {unknown}. {undecided}")


def stop_check(check: StopCheck, in_maintenance: Sequence[str]) -> Iterator[Block]:
    """Render whether a head may be stopped, and the files that only it has. `in_maintenance` are names of heads."""
    reason = Message.from_steps(check.steps or (), check.reason)
    if check.ok:
        yield Message(t"{head(check.uid)} may be stopped: {reason}.")
    else:
        if not reason.commands:
            reason = Message(t"{reason}. To see why: {ctl('status')}")
        yield Message(t"{head(check.uid)} must keep running: {reason}")
    for name in in_maintenance:
        yield Message(t"{name} is in maintenance, and counts because it still runs.")
    yield from describe_sole_files({check.uid: check.sole_files})


def maintenance(state: Maintenance) -> Iterator[Block]:
    """Render whether a head is in maintenance."""
    if state.maintenance:
        yield Message(t"{head(state.uid)} is in maintenance {moment(state.maintenance, 'until ')}")
    else:
        yield Message(t"{head(state.uid)} is not in maintenance")
