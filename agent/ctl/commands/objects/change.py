"""`add` and `set` of images, boot configurations and repositories. The same command again changes nothing."""

from collections.abc import Mapping
from contextlib import ExitStack

from msgspec import structs

from agent.base.text.advice import Message, ctl
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects import views
from agent.ctl.commands.objects.field_arguments import make_set_command, read_edit, read_given_fields
from agent.ctl.commands.objects.formats import describe_mislabelled
from agent.ctl.commands.objects.lookup import get_object, list_names
from agent.ctl.commands.objects.records import BOOTCONFIG, ReceivedObject
from agent.ctl.commands.objects.results import ChangeOutcome, ObjectChange
from agent.ctl.commands.objects.rollout.copies import count_copies
from agent.ctl.commands.objects.rollout.wait import wait_for_heads
from agent.ctl.commands.objects.upload.comparison import is_up_to_date, matches_copy, matches_record
from agent.ctl.commands.objects.upload.input_file import InputFile
from agent.ctl.commands.objects.upload.writer import Edit, ObjectWriter, WrittenObject
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.result import Result
from agent.images.wire import ROLL_BACK

_ROLLBACK_FIELDS = ("kernel", "initramfs", "image", "cmdline")


def add_object(arguments: Arguments) -> Result[ObjectChange]:
    """Add an object with its files. An object that exists without a file gets it."""
    doing = f"add {arguments.kind.noun} {arguments.name}"
    with ExitStack() as stack:
        wanted = read_edit(arguments, stack, doing)
        if arguments.name in list_names(arguments.agent, arguments.kind).values():
            change = _complete(arguments, wanted, doing)
        else:
            change = _create(arguments, wanted, doing)
    return _follow_copies(arguments, change)


def _create(arguments: Arguments, wanted: Edit, doing: str) -> ObjectChange:
    edit = Edit({"name": arguments.name, **wanted.fields}, wanted.files)
    written = ObjectWriter(arguments.agent, arguments.kind, doing).write(edit)
    return _to_addition(ChangeOutcome.ADDED, written)


def _complete(arguments: Arguments, wanted: Edit, doing: str) -> ObjectChange:
    """Give an existing object the files that it lacks. Raises CliError if it differs in anything else."""
    agent = arguments.agent
    before = get_object(agent, arguments.kind, arguments.name, doing)
    differing = before.select_differing(wanted.fields)
    lacking = {field: file for field, file in wanted.files.items() if field not in before.files}
    conflicts = list(differing)
    if lacking and "frozen" in conflicts:  # An incomplete object is frozen when it gets its files.
        conflicts.remove("frozen")
    for field, file in wanted.files.items():
        if field not in lacking and not matches_record(agent, before, field, file):
            conflicts.append(field)
    if conflicts:
        reason = f"cannot {doing}: it exists, and differs in: {', '.join(conflicts)}"
        command = make_set_command(arguments, before, conflicts)
        raise CliError(Message(t"{reason}. To change it: {command}"), code="exists")
    if not lacking:
        return _verify_existing(arguments, before, wanted.files)
    written = ObjectWriter(agent, before.kind, doing, before, if_match=before.etag).write(Edit(differing, lacking))
    return _to_addition(ChangeOutcome.COMPLETED, written)


def _to_addition(outcome: ChangeOutcome, written: WrittenObject) -> ObjectChange:
    after = written.after
    return ObjectChange(outcome, after.label, after, written.changed, files=written.files, warnings=written.warnings)


def _verify_existing(arguments: Arguments, stored: ReceivedObject, files: Mapping[str, InputFile]) -> ObjectChange:
    """Return the result of an `add` whose object is already recorded. It reads this head's copies."""
    damaged = [field for field, file in files.items() if not matches_copy(arguments.agent, stored, field, file)]
    if not damaged:
        return ObjectChange(ChangeOutcome.EXISTS, stored.label, stored)
    repair = make_set_command(arguments, stored, damaged)
    warning = Message(t"this head has no intact copy of its {' and '.join(damaged)}. To repair it, run: {repair}")
    return ObjectChange(ChangeOutcome.EXISTS_DAMAGED, stored.label, stored, warnings=[warning])


def set_object(arguments: Arguments) -> Result[ObjectChange]:
    """Change the given fields and files of an object."""
    agent = arguments.agent
    doing = f"change {arguments.kind.noun} {arguments.name}"
    with ExitStack() as stack:
        wanted = read_edit(arguments, stack, doing)
        _check_set_options(arguments, wanted, doing)
        before = get_object(agent, arguments.kind, arguments.name, doing)
        cleared = {name: None for name in arguments.unset if before.fields.get(name)}
        files = {field: file for field, file in wanted.files.items() if not is_up_to_date(agent, before, field, file)}
        change = _update(agent, before, Edit(before.select_differing(wanted.fields) | cleared, files), doing)
    return _follow_copies(arguments, change)


def _check_set_options(arguments: Arguments, wanted: Edit, doing: str) -> None:
    if both := set(wanted.names).intersection(arguments.unset):
        raise CliError(f"cannot {doing}: {min(both)} is both set and unset. Remove one option", ExitStatus.USAGE)
    if not (wanted.names or arguments.unset or arguments.wait):
        usage = ctl(arguments.kind.plural, "set", "--help")
        raise CliError(Message(t"cannot {doing}: no change was specified. See: {usage}"), ExitStatus.USAGE)


def _update(agent: AgentEndpoint, before: ReceivedObject, edit: Edit, doing: str) -> ObjectChange:
    if not edit.names:
        return ObjectChange(ChangeOutcome.ALREADY_SET, before.label, before)
    if not edit.unfreezes:
        before.check_not_frozen(doing)
    written = ObjectWriter(agent, before.kind, doing, before).write(edit)
    after = written.after
    if not written.changed:  # The agent found that the upload equals the file that it has.
        return ObjectChange(ChangeOutcome.ALREADY_SET, before.label, after, warnings=written.warnings)
    boots_differently = any(before.fields.get(name) != after.fields.get(name) for name in _ROLLBACK_FIELDS)
    return ObjectChange(
        ChangeOutcome.CHANGED,
        before.label,
        after,
        changed=True,
        changed_fields=edit.names,
        files=written.files,
        warnings=written.warnings,
        can_roll_back=before.kind is BOOTCONFIG and boots_differently and _can_roll_back(agent, after),
    )


def _can_roll_back(agent: AgentEndpoint, bootconfig: ReceivedObject) -> bool:
    """Ask the agent with a dry run. A change often replaces an image or a file because it is lost."""
    try:
        request(agent, ROLL_BACK.at(bootconfig.uid).query(dry_run=True), doing="check the rollback")
    except CliError:
        return False
    return True


def _follow_copies(arguments: Arguments, change: ObjectChange) -> Result[ObjectChange]:
    """Count the heads that have the given files. With --wait, wait until they have all files of the object."""
    if arguments.wait:
        rollout = wait_for_heads(arguments.agent, change.after, _to_result(change))
        return _to_result(structs.replace(change, rollout=rollout))
    given = read_given_fields(arguments)
    filenames = {field: file.filename for field, file in change.after.files.items() if field in given}
    return _to_result(structs.replace(change, copies=count_copies(arguments.agent, filenames)))


def _to_result(change: ObjectChange) -> Result[ObjectChange]:
    warnings = [*change.warnings, *describe_mislabelled(change.rollout.boot_sets if change.rollout else ())]
    return Result(change, views.object_change, json=change.after.to_json(warnings), changed=change.changed)
