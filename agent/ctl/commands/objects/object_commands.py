"""`show`, `add`, `set` and `rm`, which images, boot configurations and repositories have in common."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from agent.base.advice import Message, ctl
from agent.base.argparse_internals import Subparsers, list_actions
from agent.base.options import Switch
from agent.ctl.client.api import request
from agent.ctl.client.connection import DEFAULT_TIMEOUT, AgentEndpoint
from agent.ctl.commands.objects.boot_sets import add_sets, describe_behind, format_heads
from agent.ctl.commands.objects.file_sizes import FileSizes
from agent.ctl.commands.objects.object_changes import FIELD_PREFIX, add_object, resolve_field, set_object
from agent.ctl.commands.objects.objects import (
    BOOTCONFIG,
    IMAGE,
    Fields,
    ObjectKind,
    ReceivedObject,
    format_size,
    get_object,
    list_objects,
    read_warnings,
    recorded_time,
    report_change,
)
from agent.ctl.commands.shared.command_result import CommandResult, as_result, confirm
from agent.ctl.commands.shared.declaration import Scope, add_command
from agent.ctl.display.blocks import Labelled, Line, Variant, Verbatim
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.display.output import eprint_result
from agent.files.objects.link_targets import iter_link_targets
from agent.images.wire import LIST_USAGE

FILE_HELP = "a file of the store is registered, any other is uploaded"

_ALWAYS_SET = ("name", "boot_style", "frozen", "disable", "check", "rhel_entitlement")
"""The fields that --unset does not take."""

_FORCED_USAGE_TIMEOUT = 5.0
"""Seconds that `rm --force` waits for a search of the store, which can take minutes and only adds warnings."""


def add_commands(
    commands: Subparsers, kind: ObjectKind, add_fields: Callable[[ArgumentParser], None]
) -> tuple[ArgumentParser, ArgumentParser]:
    """Add the subcommands. `add_fields` adds the options of both `add` and `set`, whose parsers are returned."""

    def add(name: str, run: Callable[[Namespace], CommandResult], summary: str, scope: Scope) -> ArgumentParser:
        parser = add_command(commands, name, run, summary, scope=scope)
        metavar, text = ("NAME", "its name") if name == "add" else (kind.singular.upper(), "its name or its uid")
        parser.add_argument("name", metavar=metavar, nargs="+" if name == "rm" else None, help=text)
        parser.set_defaults(kind=kind)
        return parser

    one = f"{'an' if kind is IMAGE else 'a'} {kind.noun}"
    add("show", show_object, f"Show all fields of {one}", "one head")
    adding = add("add", add_object, f"Add {one}; idempotent", "this head")
    setting = add("set", set_object, f"Change {one}, or replace a file of it", "this head")
    for parser in (adding, setting):
        add_fields(parser)
        add_field(parser, "description", "TEXT", "a free-text description")
        text = "wait until all heads have its files and boot sets; fail if one is down or stalls, or after --timeout"
        parser.add_argument("--wait", action="store_true", help=text)
    add_field(setting, "name", "NEW", "a new name")
    names = [
        action.dest.removeprefix(FIELD_PREFIX)
        for action in list_actions(setting)
        if action.dest.startswith(FIELD_PREFIX)
    ]
    clearable = list(dict.fromkeys(name for name in (*kind.files, *names) if name not in _ALWAYS_SET))
    text = f"remove the value of a field: {', '.join(clearable)}"
    setting.add_argument(
        "--unset", metavar="FIELD", action="append", default=[], type=resolve_field, choices=clearable, help=text
    )
    removal = add("rm", remove_objects, f"Remove {one}, or several. Files stay until they are unused", "one head")
    removal.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    if kind is not BOOTCONFIG:
        removal.add_argument("--force", action="store_true", help="remove it even if a boot configuration boots it")
    return adding, setting


def add_field(parser: ArgumentParser, field: str, metavar: str, text: str, *aliases: str, **options: Any) -> None:
    """Add the option that sets a field. That of a list has the singular as its name, and can be repeated."""
    name = field.removesuffix("s") if options.get("action") == "append" else field
    option = f"--{name.replace('_', '-')}"
    parser.add_argument(option, *aliases, dest=FIELD_PREFIX + field, metavar=metavar, help=text, **options)


def add_flag(parser: ArgumentParser, field: str, text: str) -> None:
    """Add the options --FIELD and --no-FIELD."""
    parser.add_argument(f"--{field.replace('_', '-')}", dest=FIELD_PREFIX + field, action=Switch, help=text)


def show_object(arguments: Namespace) -> CommandResult:
    """Show the fields of an object, and the boot configurations that boot it."""
    agent, kind = arguments.agent, arguments.kind
    stored = get_object(agent, kind, arguments.name, f"show {kind.noun} {arguments.name}")
    data = stored.fields if kind is BOOTCONFIG else {**stored.fields, "booted_by": _booted_by(agent, stored)}
    shown = FileSizes(agent, kind).complete(data)
    sets = add_sets(agent, [data]).values() if kind is BOOTCONFIG else ()
    for one in sets:
        shown |= {"url": one.url, "in_force": format_heads(one)}
    images = list_objects(agent, IMAGE) if shown.get("image") or shown.get("parent") else []
    names = {image["uid"]: image["name"] for image in images}
    if uid := shown.get("image"):
        shown["image"] = f"{names.get(uid, 'deleted')} ({uid})"
    rows = [row for name, value in shown.items() for row in _format_field(name, value, is_file=name in kind.files)]
    width = max(len(name) for name, _ in rows)
    lines = [_format_line(f"{name:<{width}}  ", name.strip(), value, names) for name, value in rows]
    return CommandResult(data, lines=[*lines, *describe_behind(sets)])


def _format_line(label: str, field: str, value: str, image_names: Mapping[str, str]) -> Line:
    if field == "parent" and value in image_names:
        return Variant(Verbatim(label + value), Verbatim(f"{label}{image_names[value]} ({value})"))
    if field == "mtime":
        return Labelled(label, Message.of(recorded_time(value) or value))
    return Labelled(label, value) if field == "description" else Verbatim(label + value)


def _format_field(name: str, value: Any, *, is_file: bool) -> Iterator[tuple[str, str]]:
    if is_file and value:
        yield name, value["filename"]
        details = {"size": format_size(value), "mtime": value.get("mtime"), "chksum": value.get("chksum")}
        yield from ((f"  {detail}", text or "-") for detail, text in details.items())
    elif isinstance(value, bool):
        yield name, "yes" if value else "no"
    elif name == "disable" and value:
        yield name, " ".join("yes" if flag else "no" for flag in value)
    else:
        lines = value if isinstance(value, list) else str(value or "").splitlines()
        yield from (("" if number else name, str(line)) for number, line in enumerate(lines or ["-"]))


def remove_objects(arguments: Namespace) -> CommandResult:
    """Remove the records of objects, after a check of all of them and one confirmation."""
    agent, kind = arguments.agent, arguments.kind
    found = [get_object(agent, kind, name, f"remove {kind.noun} {name}") for name in arguments.name]
    objects = list({stored.uid: stored for stored in found}.values())
    plan = _merge_removals(arguments, [_plan_removal(arguments, stored) for stored in objects])
    if arguments.dry_run:
        return plan
    confirm(arguments, f"remove {', '.join(stored.label for stored in objects)}", plan)
    booted_by = {stored.uid: _check_not_booted(arguments, stored) for stored in objects}  # Consent can take hours.
    removals: list[CommandResult] = []
    try:
        with after_changes(removals):
            for stored in objects:
                reply = request(
                    agent, kind.endpoints.delete.at(stored.uid), doing=f"remove {stored.label}", if_match=stored.etag
                )
                lines = [f"Removed {stored.label}."]
                removals.append(report_change(stored.fields, lines, read_warnings(reply), changed=True))
    except (CliError, KeyboardInterrupt):
        for removal in removals:
            eprint_result(as_result(removal))
        raise
    result = replace(_merge_removals(arguments, removals), changed=True)
    if any(_files_of(kind, stored.fields) and not booted_by[stored.uid] for stored in objects):
        result.lines = [*result.lines, Message("To see when the space can be freed: {}", ctl("files", "unused"))]
    return result


def _plan_removal(arguments: Namespace, stored: ReceivedObject) -> CommandResult:
    """Return the plan for one object. Raises CliError if it must stay."""
    stored.check_not_frozen(f"remove {stored.label}")
    lines = [f"This removes {stored.label} from the records of all heads."]
    for file in _files_of(stored.kind, FileSizes(arguments.agent, stored.kind).complete(stored.fields)):
        lines.append(f"Its file {file['filename']} ({format_size(file)}) stays until it is unused.")
    if stored.kind is BOOTCONFIG:
        sets = add_sets(arguments.agent, [{**stored.fields}]).values()
        lines += [f"Warning: nodes that ask for {one.url} get nothing afterwards." for one in sets]
    lines += [f"Warning: boot configuration {name} boots it." for name in _check_not_booted(arguments, stored)]
    return CommandResult({**stored.fields, "warnings": []}, lines=lines)


def _merge_removals(arguments: Namespace, results: list[CommandResult]) -> CommandResult:
    """The data of one name is that of its object. Several names give a list, even if they mean one object."""
    data = results[0].data if len(arguments.name) == 1 else {"removed": [result.data for result in results]}
    return CommandResult(data, lines=[line for result in results for line in result.lines])


def _files_of(kind: ObjectKind, fields: Fields) -> list[Fields]:
    return [file for field in kind.files if (file := fields.get(field))]


def _check_not_booted(arguments: Namespace, stored: ReceivedObject) -> list[str]:
    """Return the boot configurations that boot the object. Without --force, raises CliError if there are some."""
    names = [] if stored.kind is BOOTCONFIG else _booted_by(arguments.agent, stored, force=arguments.force)
    if names and not arguments.force:
        users = f"configuration {names[0]} boots" if len(names) == 1 else f"configurations {', '.join(names)} boot"
        reason = f"cannot remove {stored.label}: boot {users} it. To remove it anyway, add --force"
        raise CliError(reason, code="conflict")
    return names


def _booted_by(agent: AgentEndpoint, stored: ReceivedObject, *, force: bool = False) -> list[str]:
    """Return the names of the boot configurations. For an image also the platform's, if the agent can ask it."""
    timeout = _FORCED_USAGE_TIMEOUT if force else DEFAULT_TIMEOUT
    try:
        if stored.kind is IMAGE:
            for image in request(agent, LIST_USAGE, doing="tell what boots it", timeout=timeout).data:
                if (image.source, image.uid) == ("agent", stored.uid):
                    return sorted({one.name or one.uid for one in image.used_by if one.kind == "bootconfig"})
    except CliError as err:
        if not force and not err.lacks_route and err.http_status != 503:
            raise
    targets = {(stored.kind.singular, key) for key in (stored.uid, stored.name)}
    bootconfigs = list_objects(agent, BOOTCONFIG)
    return [one["name"] for one in bootconfigs if any(target in targets for _, target in iter_link_targets(one))]
