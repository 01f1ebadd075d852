"""`add` and `set` of images, boot configurations and repositories. The same command again changes nothing."""

from __future__ import annotations

import json
import time
from argparse import ArgumentParser, Namespace
from contextlib import ExitStack
from dataclasses import replace

from agent.base.advice import Command, Message, ctl
from agent.base.checksums import Checksum, parse_checksum
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.boot_sets import wait_for_sets
from agent.ctl.commands.objects.content_client import stored_checksum
from agent.ctl.commands.objects.copy_wait import count_copies, name_files, wait_for_copies
from agent.ctl.commands.objects.local_file import STANDARD_INPUT, InputFile, open_local_file
from agent.ctl.commands.objects.object_edit import Edit, write_object
from agent.ctl.commands.objects.objects import (
    BOOTCONFIG,
    IMAGE,
    Fields,
    ObjectKind,
    ReceivedObject,
    get_object,
    list_objects,
    report_change,
)
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.display.errors import CliError, ExitStatus, after_changes
from agent.ctl.display.output import eprint

FIELD_PREFIX = "field:"
"""The beginning of the `dest` of each argument that sets a field."""
_ROLLED_BACK = ("kernel", "initramfs", "image", "cmdline")


def add_checksum_option(*parsers: ArgumentParser) -> None:
    """Add --chksum."""
    text = "change nothing unless the file has this SHA-256 or SHA-1; FIELD=SUM names one of two files"
    for parser in parsers:
        parser.add_argument("--chksum", "--checksum", metavar="SUM", action="append", default=[], help=text)


def resolve_field(name: str) -> str:
    """Return the field that a person means by a name."""
    return "initramfs" if name == "initrd" else name


def add_object(arguments: Namespace) -> CommandResult:
    """Add an object with its files. An object that exists without a file gets it."""
    return _follow_copies(arguments, _add(arguments))


def set_object(arguments: Namespace) -> CommandResult:
    """Change the given fields and files of an object."""
    return _follow_copies(arguments, _set(arguments))


def _follow_copies(arguments: Namespace, result: CommandResult) -> CommandResult:
    """Add to the result how many heads have the given files, or wait until all have the object's."""
    if arguments.wait:
        return wait_for_heads(arguments.agent, arguments.kind, result)
    stored = ReceivedObject(arguments.kind, result.data, None)
    given = [field for field in stored.kind.files if getattr(arguments, FIELD_PREFIX + field) is not None]
    return replace(result, lines=[*result.lines, *count_copies(arguments.agent, name_files(stored, given))])


def wait_for_heads(agent: AgentEndpoint, kind: ObjectKind, result: CommandResult) -> CommandResult:
    """Wait until all heads have the files and the sets of the object in the result."""
    stored = ReceivedObject(kind, result.data, None)
    try:
        with after_changes(result.changed):
            began, copies = time.monotonic(), wait_for_copies(agent, stored)
            return replace(result, lines=[*result.lines, copies, *wait_for_sets(agent, stored, began)])
    except (CliError, KeyboardInterrupt):
        for line in result.lines:  # What was done, and its warnings.
            eprint(line)
        raise


def _add(arguments: Namespace) -> CommandResult:
    agent, kind = arguments.agent, arguments.kind
    doing = f"add {kind.noun} {arguments.name}"
    with ExitStack() as stack:
        fields, files = _read_arguments(arguments, stack, doing)
        exists = any(one["name"] == arguments.name for one in list_objects(agent, kind))
        before = get_object(agent, kind, arguments.name, doing) if exists else None
        if before is None:
            fields = {"name": arguments.name, **fields}
        else:
            lacking = {field: file for field, file in files.items() if not before.fields.get(field)}
            other = [name for name in _differing(before, fields) if not (name == "frozen" and lacking)]
            other += [
                field
                for field in files
                if field not in lacking and not _is_recorded(agent, before, field, files[field])
            ]
            if other:
                reason = f"cannot {doing}: it exists, and differs in: {', '.join(other)}"
                raise CliError(
                    Message("{}. To change it: {}", reason, _set_command(arguments, before, other)), code="exists"
                )
            if not lacking:
                return _report_same(arguments, before, files)
            fields, files = _differing(before, fields), lacking
        edit = write_object(agent, kind, before, fields, files, doing, before.etag if before else None)
    return _report(edit, f"{'Completed' if before else 'Added'} {edit.after.label}.")


def _set(arguments: Namespace) -> CommandResult:
    agent, kind = arguments.agent, arguments.kind
    doing = f"change {kind.noun} {arguments.name}"
    with ExitStack() as stack:
        fields, files = _read_arguments(arguments, stack, doing)
        if both := sorted({*fields, *files}.intersection(arguments.unset)):
            raise CliError(f"cannot {doing}: {both[0]} is both set and unset. Remove one option", ExitStatus.USAGE)
        if not (fields or files or arguments.unset or arguments.wait):
            usage = ctl(kind.plural, "set", "--help")
            raise CliError(Message("cannot {}: no change was specified. See: {}", doing, usage), ExitStatus.USAGE)
        before = get_object(agent, kind, arguments.name, doing)
        fields = _differing(before, fields) | {name: None for name in arguments.unset if before.fields.get(name)}
        files = {field: file for field, file in files.items() if not _is_in_force(agent, before, field, file)}
        edit = Edit(before, [], [], changed=False)
        if fields or files:
            if fields.get("frozen") is not False:
                before.check_not_frozen(doing)
            edit = write_object(agent, kind, before, fields, files, doing)
    if not edit.changed:
        return _report(edit._replace(lines=[]), f"Nothing changed: {before.label} has these values already.")
    result = _report(edit, f"Changed {before.label}: {', '.join([*files, *fields])}.")
    if kind is BOOTCONFIG and any(before.fields.get(name) != edit.after.fields.get(name) for name in _ROLLED_BACK):
        rollback = ctl(kind.plural, "rollback", edit.after.argument)
        result.lines = [*result.lines, Message("To roll back: {}", rollback)]
    return result


def _read_arguments(arguments: Namespace, stack: ExitStack, doing: str) -> tuple[Fields, dict[str, InputFile]]:
    """Return the given fields, and the open files. Raises CliError for a file or an image that does not exist."""
    agent = arguments.agent
    fields = {
        name.removeprefix(FIELD_PREFIX): value
        for name, value in vars(arguments).items()
        if name.startswith(FIELD_PREFIX) and value is not None
    }
    paths = {name: fields.pop(name) for name in arguments.kind.files if name in fields}
    if [*paths.values(), arguments.token_file].count(STANDARD_INPUT) > 1:
        raise CliError(f"cannot {doing}: only one file can come from standard input", ExitStatus.USAGE)
    expected = _assign_checksums(vars(arguments).get("chksum", []), list(paths), doing)
    files = {name: open_local_file(stack, agent, path) for name, path in paths.items()}
    for name, checksum in expected.items():
        files[name].expected = checksum
    for name, value in {"name": arguments.name, **fields}.items():
        try:
            json.dumps(value, ensure_ascii=False).encode()
        except UnicodeEncodeError:
            raise CliError(f"cannot {doing}: the value of {name} is not UTF-8", ExitStatus.USAGE) from None
    if "image" in fields:
        fields["image"] = get_object(agent, IMAGE, fields["image"], doing).uid
    return fields, files


def _assign_checksums(texts: list[str], fields: list[str], doing: str) -> dict[str, Checksum]:
    """Return the values of --chksum by field. `fields` are those of the given files."""
    checksums: dict[str, Checksum] = {}
    for text in texts:
        name, _, value = text.partition("=")
        field = resolve_field(name)
        if field not in fields:
            field, value = fields[0] if len(fields) == 1 else "", text
        if not field:
            forms = " and ".join(f"--chksum {name}=SUM" for name in fields)
            problem = f"--chksum must name its file. Write {forms}" if fields else "--chksum needs a file"
        elif (checksum := parse_checksum(value)) is None:
            problem = f"--chksum {text[:200]!r} is not a SHA-256 or SHA-1 of the {field}, as sha256sum prints it"
        elif checksums.setdefault(field, checksum) != checksum:
            problem = f"the {field} has two values of --chksum. Remove one"
        else:
            continue
        raise CliError(f"cannot {doing}: {problem}", ExitStatus.USAGE)
    return checksums


def _differing(stored: ReceivedObject, fields: Fields) -> Fields:
    return {name: value for name, value in fields.items() if stored.fields.get(name) != value}


def _is_recorded(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    """Return whether the field has the content of this file, on any head."""
    reference = stored.fields[field]
    if file.size and reference.get("size") not in (None, file.size):
        return False
    if recorded := parse_checksum(reference.get("chksum")):
        return file.checksum(recorded.algorithm) == recorded
    return _is_stored(agent, stored, field, file)


def _is_in_force(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    """Return whether the object has this file and its checksum. So `set` also replaces a lost or damaged copy."""
    reference = stored.fields.get(field) or {}
    if file.size is None:  # A stream can be read only once, so the agent compares it.
        return False
    if not parse_checksum(reference.get("chksum")) or not _is_recorded(agent, stored, field, file):
        return False
    if file.in_store:
        return file.is_stored_as(reference["filename"])
    return _is_stored(agent, stored, field, file)


def _is_stored(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    checksum = file.checksum()
    if file.is_stored_as(stored.fields[field]["filename"]):
        return True
    return checksum == stored_checksum(agent, stored.kind.endpoints.download(field).at(stored.uid), file.size)


def _report_same(arguments: Namespace, stored: ReceivedObject, files: dict[str, InputFile]) -> CommandResult:
    """Return the result of an `add` whose object is already recorded. It reads this head's copies."""
    if bad := [field for field, file in files.items() if not _is_stored(arguments.agent, stored, field, file)]:
        command = _set_command(arguments, stored, bad)
        warning = Message("this head has no intact copy of its {}. To repair it, run: {}", " and ".join(bad), command)
        return report_change(stored.fields, [f"Nothing changed: {stored.label} exists."], [warning], changed=False)
    return report_change(
        stored.fields, [f"Nothing changed: {stored.label} exists, and is the same."], [], changed=False
    )


def _set_command(arguments: Namespace, stored: ReceivedObject, names: list[str]) -> Command:
    """Return the command that gives these fields the values of the arguments."""
    words = [stored.kind.plural, "set", stored.argument]
    for name in names:
        value, option = getattr(arguments, FIELD_PREFIX + name), name.replace("_", "-")
        if isinstance(value, bool):
            words.append(f"--{'' if value else 'no-'}{option}")
            continue
        option, values = (option.removesuffix("s"), value) if isinstance(value, list) else (option, [value])
        for one in values:
            words += [f"--{option}={one}"] if one.startswith("-") else [f"--{option}", one]
    return ctl(*words)


def _report(edit: Edit, summary: str) -> CommandResult:
    return report_change(edit.after.fields, [*edit.lines, summary], edit.warnings, changed=edit.changed)
