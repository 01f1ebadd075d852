"""`add` and `set` of images, boot configurations and repositories. The same command again changes nothing."""

from collections.abc import Mapping
from contextlib import ExitStack

from msgspec import structs

from agent.base.checksums import parse_checksum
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
from agent.ctl.commands.objects.upload.comparison import has_intact_copy, is_up_to_date, matches_record
from agent.ctl.commands.objects.upload.input_file import InputFile
from agent.ctl.commands.objects.upload.writer import Edit, ObjectWriter, WrittenObject
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.result import Result
from agent.files.upload_names import is_upload_name
from agent.images.wire import ROLL_BACK

_ROLLBACK_FIELDS = ("kernel", "initramfs", "image", "cmdline")


def add_object(arguments: Arguments) -> Result[ObjectChange]:
    """Add an object with its files. An object that exists gets the files that it lacks, or that no head has."""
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
    """Give an existing object the files that it lacks or has lost. Raises CliError if it differs in anything else."""
    agent = arguments.agent
    before = get_object(agent, arguments.kind, arguments.name, doing)

    def refusal(conflicts: list[str]) -> CliError:
        reason = f"cannot {doing}: it exists, and differs in: {', '.join(conflicts)}"
        command = make_set_command(arguments, before, conflicts)
        return CliError(Message(t"{reason}. To change it: {command}"), code="exists")

    differing = before.select_differing(wanted.fields)
    lacking = {field: file for field, file in wanted.files.items() if field not in before.files}
    conflicts = list(differing)
    if lacking and "frozen" in conflicts:  # An incomplete object is frozen when it gets its files.
        conflicts.remove("frozen")
    recorded = {field: file for field, file in wanted.files.items() if field not in lacking}
    for field, file in sorted(recorded.items(), key=lambda item: item[1].size is None):  # A stream comes last.
        checksum = parse_checksum(before.files[field].chksum)
        if file.size is None and checksum and not conflicts:
            # A stream can be read only once, and that may have to be its upload.
            file.require(checksum, refusal([field]))
        elif not matches_record(agent, before, field, file):
            conflicts.append(field)
    if conflicts:
        raise refusal(conflicts)
    return _upload_needed(arguments, before, Edit(differing, lacking), recorded, doing)


def _upload_needed(
    arguments: Arguments, before: ReceivedObject, lacking: Edit, recorded: Mapping[str, InputFile], doing: str
) -> ObjectChange:
    """Write what an object lacks, and those of its `recorded` files that are lost. It reads this head's copies."""
    agent = arguments.agent
    damaged = {field: file for field, file in recorded.items() if not has_intact_copy(agent, before, field, file)}
    lost = _select_lost(agent, before, damaged)
    for field in recorded.keys() - lost.keys():
        recorded[field].checksum()  # Reads a stream, and so compares it.
    change = ObjectChange(ChangeOutcome.EXISTS_DAMAGED if damaged else ChangeOutcome.EXISTS, before.label, before)
    if files := {**lacking.files, **lost}:
        writer = ObjectWriter(agent, before.kind, doing, before, if_match=before.etag)
        written = writer.write(Edit(lacking.fields, files))
        change = _to_addition(ChangeOutcome.COMPLETED if lacking.files else ChangeOutcome.REPAIRED, written)
    if unrepaired := [field for field in damaged if field not in lost]:
        repair = make_set_command(arguments, before, unrepaired)
        problem = f"this head has no intact copy of its {' and '.join(unrepaired)}"
        return structs.replace(change, warnings=[*change.warnings, Message(t"{problem}. To repair it, run: {repair}")])
    return change


def _select_lost(agent: AgentEndpoint, stored: ReceivedObject, files: Mapping[str, InputFile]) -> dict[str, InputFile]:
    """Return those of the files that have to be uploaded again, because no running head has an intact copy."""
    holders = count_copies(agent, {field: stored.files[field].filename for field in files}).holders

    def is_lost(field: str) -> bool:
        found = holders.get(field)
        if is_upload_name(stored.files[field].filename):
            return not (found and found.present)
        # A registered file that differs may be a new build, which `add` must not replace.
        return found is not None and not (found.sources or found.damaged)

    return {field: file for field, file in files.items() if not file.in_store and is_lost(field)}


def _to_addition(outcome: ChangeOutcome, written: WrittenObject) -> ObjectChange:
    after = written.after
    if outcome is ChangeOutcome.REPAIRED and not written.changed:  # An intact copy has arrived during the upload.
        return ObjectChange(ChangeOutcome.EXISTS, after.label, after, warnings=written.warnings)
    return ObjectChange(outcome, after.label, after, written.changed, files=written.files, warnings=written.warnings)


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
    if before.is_frozen and not edit.unfreezes and not _only_repairs(agent, before, edit):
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


def _only_repairs(agent: AgentEndpoint, before: ReceivedObject, edit: Edit) -> bool:
    """Return whether an edit has nothing but uploads of the content that the object records."""
    return not edit.fields and all(
        field in before.files and file.size and not file.in_store and matches_record(agent, before, field, file)
        for field, file in edit.files.items()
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
