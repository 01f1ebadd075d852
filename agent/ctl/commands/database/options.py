"""cw-headctl database."""

from __future__ import annotations

import os
from argparse import ArgumentParser, Namespace
from collections import Counter

from msgspec.structs import asdict

from agent.base.advice import Message, Text, ctl, head, moment, new_token_command
from agent.base.endpoint import Data, Endpoint
from agent.base.errors import InvalidValue
from agent.base.formatting import format_bytes, join_some
from agent.cluster.wire import RECOVER
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.progress import show_progress
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.database import saved_records
from agent.ctl.commands.database.migrate import migrate_database
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.recovery import describe_recovery, describe_source
from agent.ctl.display.blocks import Prose, Table, Variant, Verbatim, age
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.formats import format_count
from agent.database.packed_backups import describe_packed, describe_saved_records
from agent.database.wire import (
    CHECK_DATABASE,
    CLEAN,
    CLEAN_PROGRESS,
    DELETE_BACKUP,
    LIST_BACKUPS,
    MAKE_BACKUP,
    PLAN_CLEAN,
    PLAN_RESTORE_BACKUP,
    PLAN_RESTORE_UPLOAD,
    RESTORE_BACKUP,
    RESTORE_UPLOAD,
    CleanAction,
    CleanRequest,
    RestoreBackupRequest,
    RestorePlan,
    changes_database,
)
from agent.heads.wire import LIST_HEADS
from agent.records.wire import Backup

_CLEAN_TIMEOUT = 900.0
"""Seconds for a clean: etcd's members are defragmented one after the other."""
_MAX_LINES = 20
"""The most findings, or names of files, that are printed. --json has all."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl database` alone lists the backups."""
    set_command(parser, list_backups, scope="this head")
    commands = add_subcommands(parser, required=False)
    summary = (
        "Remove leftovers of heads, uploads and old backups, and compact the database; status 3 if some are skipped"
    )
    cleaning = add_command(commands, "clean", clean, summary, changes=True)
    cleaning.add_argument("--dry-run", action="store_true", help="only show what would be done")
    summary = "Check every record, and the references between them; status 3 if something is wrong"
    add_command(commands, "check", check, summary, scope="this head")
    add_command(commands, "backups", list_backups, "List the backups, the newest first", scope="this head")
    add_command(commands, "backup", make_backup, "Create a backup now", scope="this head")
    removal = add_command(
        commands, "remove-backup", remove_backup, "Remove a backup, to free its space", scope="this head"
    )
    removal.add_argument("name", metavar="BACKUP", help="its path or name")
    removal.add_argument("--force", action="store_true", help="remove it even if no other backup is valid")
    summary = "Replace the database by a backup"
    restoration = add_command(commands, "restore", restore, summary, scope="this head", root=True)
    restoration.add_argument("file", metavar="BACKUP", help="the path of a backup, or the name of a listed one")
    restoration.add_argument("--dry-run", action="store_true", help="only show what would be added, changed, removed")
    saving = add_command(commands, "save", saved_records.save, "Export the records to a JSON file", scope="this head")
    saving.add_argument("file", metavar="FILE", help="the file to write, - for standard output")
    saving.add_argument("--force", action="store_true", help="replace the file if it exists")
    summary = "Back up, then import objects from a saved file; removes nothing"
    loading = add_command(commands, "load", saved_records.load, summary, scope="this head", root=True)
    loading.add_argument("file", metavar="FILE", help="a file that `database save` wrote, - for standard input")
    loading.add_argument("--dry-run", action="store_true", help="only show what would be added and changed")
    summary = "Recover from a permanent loss of quorum: continue with this head alone"
    add_command(commands, "recover", recover, summary, scope="this head", root=True)
    summary = "Move the records of a single head to etcd now; `cw-headctl token --join` also does this"
    add_command(commands, "migrate", migrate_database, summary, scope="this head", root=True)


def list_backups(arguments: Namespace) -> CommandResult:
    """List the backups."""
    reply = request(arguments.agent, LIST_BACKUPS, doing="list the backups")
    data = reply.data
    rows = [(backup.path, format_bytes(backup.bytes), backup.made, backup.kept_until) for backup in data]
    empty = Message(
        "There are no backups yet. The agent makes one a day. To make one now: {}", ctl("database", "backup")
    )
    screen = Table(
        ("backup", "size", "age", "expires"),
        [(one.name, format_bytes(one.bytes), age(one.made), age(one.kept_until)) for one in data],
    )
    places = sorted({os.path.dirname(backup.path) for backup in data} - {""})
    lines = [Variant(None, *(f"They are in {place}" for place in places))] if rows else [empty]
    return CommandResult(reply.raw_data, ("file", "size", "made", "kept until"), rows, lines, screen=screen)


def make_backup(arguments: Namespace) -> CommandResult:
    """Make a backup now."""
    reply = request(arguments.agent, MAKE_BACKUP, doing="make a backup")
    data = reply.data
    return CommandResult(reply.raw_data, lines=[Verbatim(data.path)], changed=True)


def remove_backup(arguments: Namespace) -> CommandResult:
    """Remove a backup."""
    doing = f"remove {arguments.name}"
    backup = _find_backup(arguments.agent, arguments.name)
    if backup is None:
        raise CliError(
            Message("cannot {}: there is no such backup. To list them: {}", doing, ctl("database", "backups"))
        )
    line = f"Removes the backup of {backup.made}, {format_bytes(backup.bytes)}, permanently."
    confirm(arguments, doing, CommandResult(asdict(backup), lines=[line]))
    reply = request(arguments.agent, DELETE_BACKUP.at(backup.name).query(force=arguments.force), doing=doing)
    data = reply.data
    return CommandResult(reply.raw_data, lines=[f"Removed {data.name}, {format_bytes(data.bytes)}."], changed=True)


def _find_backup(agent: AgentEndpoint, file: str) -> Backup | None:
    """Return the agent's backup with this name or path. None if there is none."""
    backups = request(agent, LIST_BACKUPS, doing="list the backups").data
    return next((one for one in backups if file == one.name or os.path.abspath(file) == one.path), None)


def restore(arguments: Namespace) -> CommandResult:
    """Replace the database by a backup."""
    agent, doing = arguments.agent, f"restore {arguments.file}"
    backup = _find_backup(agent, arguments.file)
    # The agent may not be able to read a backup from elsewhere, so it is sent.
    content = None if backup else _read_backup(arguments.file, doing)
    name = backup.name if backup else os.path.basename(arguments.file)
    size = format_bytes(backup.bytes if backup else len(content or b""))

    def send(own: Endpoint[Data, RestoreBackupRequest], other: Endpoint[Data, bytes]) -> ApiResponse[Data, None]:
        if content is None:
            return request(agent, own, RestoreBackupRequest(name), doing=doing)
        return request(agent, other.at(name), content, doing=doing)

    try:
        plan = _describe_restore(send(PLAN_RESTORE_BACKUP, PLAN_RESTORE_UPLOAD))
    except CliError as err:
        if arguments.dry_run or err.code != "unknown-parameter":
            raise
        plan = CommandResult(None)  # The agent of an earlier release has no plans.
    if arguments.dry_run:
        return plan
    plan.lines = [
        *plan.lines,
        f"The backup {name}, {size}, replaces all images, boot configurations and repositories.",
        "Later changes are lost. The heads of the cluster stay.",
        "The current database is kept until the next restore.",
    ]
    confirm(arguments, doing, plan, word="restore")
    reply = send(RESTORE_BACKUP, RESTORE_UPLOAD)
    data = reply.data
    lines: list[Text] = [f"Restored {arguments.file}; the former database is kept as {data.replaced}."]
    if data.everything:
        lines.append(
            Message("The former database could not be read: no file counts as unused {}.", moment(data.until, "until "))
        )
    elif data.names:
        names = join_some(data.names, _MAX_LINES, total=data.total)
        lines.append(
            Message(
                "Only the former database refers to {}. These files count as referenced {}.",
                names,
                moment(data.until, "until "),
            )
        )
    return CommandResult(reply.raw_data, lines=lines, changed=True)


def _describe_restore(reply: ApiResponse[RestorePlan, None]) -> CommandResult:
    plan = reply.data
    actions = Counter(step.action for step in plan.steps)
    amounts = ", ".join(f"{actions[action]} to {action}" for action in ("add", "change", "remove"))
    line = f"{amounts}, {plan.same} the same."
    if plan.unreadable:
        line = f"These are the objects of the backup. The current ones are unknown: {plan.unreadable}"
    return saved_records.show_changes(reply.raw_data, plan.steps, [line])


def _read_backup(path: str, doing: str) -> bytes:
    try:
        with open(path, "rb") as file:
            content = file.read()
    except OSError as err:
        why = "there is no backup of that name or path" if isinstance(err, FileNotFoundError) else err.strerror
        raise CliError(
            Message("cannot {}: {}. To list the backups: {}", doing, why, ctl("database", "backups"))
        ) from None
    # The agent would refuse both too, but lacks the path. Scripts rely on the two exit statuses.
    if problem := describe_saved_records(path, content):
        raise CliError(Message("cannot {}: {}", doing, problem), ExitStatus.USAGE, code=InvalidValue.default_code)
    if problem := describe_packed(path, content, "restore"):
        raise CliError(Message("cannot {}: {}", doing, problem), code=InvalidValue.default_code)
    return content


def check(arguments: Namespace) -> CommandResult:
    """Check every record. Degraded if something is wrong."""
    reply = request(arguments.agent, CHECK_DATABASE, doing="check the database")
    data = reply.data
    rows = [
        (finding.kind, finding.uid, finding.field, finding.target or None, finding.reason) for finding in data.findings
    ]
    amounts = ", ".join(format_count(amount, kind) for kind, amount in data.records.items() if amount) or "none"
    steps = dict(zip(data.problems, data.problem_steps, strict=False))
    lines: list[Text] = [Message("Problem: {}", Message.from_steps(steps.get(one, ()), one)) for one in data.problems]
    lines.append(f"Records in {data.engine}: {amounts}. {format_count(data.total, 'finding')}.")
    problem = data.total or data.problems
    return CommandResult(
        reply.raw_data, ("kind", "uid", "field", "target", Prose("finding")), rows, lines, degraded_if(problem)
    )


def clean(arguments: Namespace) -> CommandResult:
    """Clean the database as planned. Degraded if some actions, or the file store, were skipped."""
    agent, doing = arguments.agent, "clean the database"
    reply = request(agent, PLAN_CLEAN, doing=doing)
    data = reply.data
    lines: list[Text] = [
        f"Finding: {finding.kind} {finding.uid}: {finding.field} {finding.target}: {finding.reason}"
        for finding in data.findings[:_MAX_LINES]
    ]
    if (more := len(data.findings) - _MAX_LINES) > 0:
        lines.append(Message("and {} more findings. To list them: {}", more, ctl("database", "check")))
    if not data.actions:
        lines.append("The file store was not cleaned." if data.store_error else "Nothing to do: the database is clean.")
        return CommandResult(
            {**reply.raw_data, "performed": [], "skipped": [], "backup": None},
            lines=lines,
            exit_status=degraded_if(data.store_error and not arguments.dry_run),
            changed=False,
        )
    after = ", after a backup" if changes_database(data.actions) else ""
    lines.append(f"{_format_actions(data.actions)}, in this order{after}.")
    plan = CommandResult(
        reply.raw_data,
        ("action", "kind", "target", "size", Prose("reason")),
        [
            (
                action.action,
                action.kind,
                action.target,
                None if action.bytes is None else format_bytes(action.bytes),
                action.reason,
            )
            for action in data.actions
        ],
        lines,
        to_confirm=frozenset((action.action, action.kind, action.target) for action in data.actions),
    )
    if arguments.dry_run:
        return plan
    confirm(arguments, doing, plan)
    with show_progress(agent, CLEAN_PROGRESS, doing):
        body = CleanRequest(data.plan)
        cleaned = request(agent, CLEAN, body, doing=doing, timeout=_CLEAN_TIMEOUT)
    done = cleaned.data
    lines = [f"Skipped: {skip.action} {skip.target}: {skip.reason}" for skip in done.skipped]
    if done.store_error:
        lines.append(f"Skipped: the file store: {done.store_error}")
    backup = f"; the backup is {done.backup.name}" if done.backup else ""
    lines.append(f"Done: {_format_actions(done.performed)}{backup}.")
    return CommandResult(
        cleaned.raw_data,
        lines=lines,
        exit_status=degraded_if(done.skipped or done.store_error),
        changed=bool(done.performed or done.backup),
    )


def _format_actions(actions: list[CleanAction]) -> str:
    return f"{format_count(len(actions), 'action')}, {format_bytes(sum(action.bytes or 0 for action in actions))}"


def _has_quorum(agent: AgentEndpoint) -> bool:
    try:
        return request(agent, LIST_HEADS, doing="list the heads").stale_seconds is None
    except CliError:
        return False


def recover(arguments: Namespace) -> CommandResult:
    """Continue with this head alone, after etcd has lost its quorum permanently."""
    agent, doing = arguments.agent, "recover"
    info = get_cluster_info(agent, doing)
    if info.store != "etcd":
        reason: Text = "this head has its own database, which needs no quorum. If it is corrupt, use `database restore`"
        raise CliError(Message("cannot {}: {}", doing, reason))
    if _has_quorum(agent):
        reason = Message(
            "the database has its quorum. To remove the heads that are down: {}", ctl("heads", "evict", "--down")
        )
        raise CliError(Message("cannot {}: {}", doing, reason))
    lines: list[Text] = [
        "This head continues alone, with its own records.",
        *describe_recovery(agent),
        "First make sure that the other heads are off, and stay off. Otherwise you risk a split brain.",
    ]
    confirm(arguments, doing, CommandResult(None, lines=lines), word="recover")
    reply = request(agent, RECOVER, doing=doing)
    data = reply.data
    wait_for_restart(agent, info.run, doing)
    lines = [
        Message(
            "This head continues alone with {} records. Make new tokens, such as: {}", data.records, new_token_command()
        ),
        *describe_source(data),
        f"The backup is {data.backup.name}.",
    ]
    lines += [
        Message("Left behind: {}. To add it again, run here: {}", head(uid), ctl("token", "--join", root=True))
        for uid in data.others
    ]
    return CommandResult(reply.raw_data, lines=lines, changed=True)
