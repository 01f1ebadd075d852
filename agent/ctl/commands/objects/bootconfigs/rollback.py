"""cw-headctl bootconfigs rollback."""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct, structs

from agent.base.text.advice import Message
from agent.ctl.client.api import request
from agent.ctl.commands.objects.formats import (
    describe_mislabelled,
    format_warnings,
)
from agent.ctl.commands.objects.lookup import get_object, list_names
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE, ReceivedObject, RecordedFile, read_warnings
from agent.ctl.commands.objects.results import Rollout
from agent.ctl.commands.objects.rollout.wait import wait_for_heads
from agent.ctl.commands.objects.views import finished_rollout
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Block, Verbatim
from agent.ctl.display.result import Result
from agent.images.wire import ROLL_BACK


class BootconfigRollback(Struct, frozen=True, kw_only=True):
    """A rollback, planned or done."""

    before: ReceivedObject
    after: ReceivedObject
    changed_fields: Sequence[str]
    restored: Sequence[str]
    """The files that come back from the trash."""
    releases: Mapping[str, str]
    """Those of the kernels, by filename."""
    image_names: Mapping[str, str]
    warnings: Sequence[Message]
    is_dry_run: bool
    rollout: Rollout | None = None


def roll_back(arguments: Arguments) -> Result[BootconfigRollback]:
    """Restore what a boot configuration booted before its last change, or in the version of --to."""
    agent = arguments.agent
    doing = f"roll back boot configuration {arguments.name}"
    before = get_object(agent, BOOTCONFIG, arguments.name, doing)
    image_names = list_names(agent, IMAGE)
    endpoint = ROLL_BACK.at(before.uid).query(dry_run=arguments.dry_run, to=arguments.to)
    reply = request(agent, endpoint, doing=doing, if_match=before.etag)
    answer = reply.data
    rollback = BootconfigRollback(
        before=before,
        after=ReceivedObject(BOOTCONFIG, before.fields | answer.fields),
        changed_fields=list(answer.fields),
        restored=answer.restored,
        releases=answer.releases,
        image_names=image_names,
        warnings=read_warnings(reply),
        is_dry_run=arguments.dry_run,
    )
    if arguments.wait and not arguments.dry_run:
        rollout = wait_for_heads(agent, rollback.after, _to_result(rollback))
        rollback = structs.replace(rollback, rollout=rollout)
    return _to_result(rollback)


def _to_result(rollback: BootconfigRollback) -> Result[BootconfigRollback]:
    warnings = [*rollback.warnings, *describe_mislabelled(rollback.rollout.boot_sets if rollback.rollout else ())]
    fields = {**rollback.after.fields, "restored": rollback.restored, "warnings": list(map(str, warnings))}
    changed = bool(rollback.changed_fields) and not rollback.is_dry_run
    return Result(rollback, bootconfig_rollback, json=fields, changed=changed)


def bootconfig_rollback(rollback: BootconfigRollback) -> Iterator[Block]:
    """Render each field that a rollback changes, with both of its values."""
    if not rollback.changed_fields:
        yield f"Nothing changed: {rollback.before.label} has these values already."
    elif rollback.is_dry_run:
        yield f"This rolls back {rollback.before.label}:"
    else:
        yield f"Rolled back {rollback.before.label}:"
    for field in rollback.changed_fields:
        yield Verbatim(f"  {field:<9}  from {_format_value(rollback.before, field, rollback)}")
        yield Verbatim(f"  {'':<9}  to   {_format_value(rollback.after, field, rollback)}")
    verb = "It takes" if rollback.is_dry_run else "Took"
    for filename in rollback.restored:
        yield f"{verb} {filename} from the trash."
    yield from format_warnings(rollback.warnings)
    if rollback.rollout:
        yield from finished_rollout(rollback.rollout)


def _format_value(bootconfig: ReceivedObject, field: str, rollback: BootconfigRollback) -> str:
    value = bootconfig.fields.get(field)
    if not value:
        return "-"
    if isinstance(value, dict):  # A file, also in a field that only a newer agent has.
        filename = RecordedFile.of_field(value).filename
        release = rollback.releases.get(filename)
        return f"{filename} ({release})" if release else filename
    if field == "image":
        value = rollback.image_names.get(value, value)
    return str(value)
