"""The output of `show`, `add`, `set` and `rm`."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import format_bytes
from agent.ctl.commands.objects.formats import (
    describe_behind,
    describe_mislabelled,
    describe_without_directory,
    format_in_force,
    format_size,
    format_warnings,
    recorded_time,
)
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE, ReceivedObject, RecordedFile
from agent.ctl.commands.objects.results import (
    ChangeOutcome,
    CopyCount,
    ObjectChange,
    ObjectDetails,
    PlannedRemoval,
    Removal,
    Rollout,
)
from agent.ctl.commands.shared.rollback_needs import format_rollback_needs
from agent.ctl.display.blocks import Block, Labelled, Variant, Verbatim
from agent.ctl.display.formats import format_count
from agent.images.wire import Fields

_SUMMARIES = {
    ChangeOutcome.ADDED: "Added {label}.",
    ChangeOutcome.COMPLETED: "Completed {label}.",
    ChangeOutcome.REPAIRED: "Repaired {label}: no running head had an intact copy.",
    ChangeOutcome.EXISTS: "Nothing changed: {label} exists, and is the same.",
    ChangeOutcome.EXISTS_DAMAGED: "Nothing changed: {label} exists.",
    ChangeOutcome.CHANGED: "Changed {label}: {fields}.",
    ChangeOutcome.ALREADY_SET: "Nothing changed: {label} has these values already.",
}


def object_details(details: ObjectDetails) -> Iterator[Block]:
    """Render all fields of an object, in the order in which the agent sent them."""
    rows: list[tuple[str, str]] = []
    for name, value in _collect_fields(details).items():
        rows += _format_field(name, value)
        if name == "kernel" and details.kernel_release:
            rows.append(("  release", details.kernel_release))
    width = max(len(name) for name, _ in rows)
    for name, text in rows:
        label = f"{name:<{width}}  "
        match name.strip():
            case "parent" if text in details.image_names:
                yield Variant(Verbatim(label + text), Verbatim(f"{label}{details.image_names[text]} ({text})"))
            case "mtime":
                yield Labelled(label, Message.of(recorded_time(text) or text))
            case "description":
                yield Labelled(label, text)
            case _:
                yield Verbatim(label + text)
    if details.boot_set:
        yield from describe_behind([details.boot_set])
        yield from describe_without_directory([details.boot_set])
        yield from format_warnings(describe_mislabelled([details.boot_set]))


def _collect_fields(details: ObjectDetails) -> Fields:
    fields = {**details.stored.fields, **details.files}
    if details.booted_by is not None:
        fields.update(booted_by=details.booted_by)
    if details.boot_set:
        fields.update(url=details.boot_set.url, in_force=format_in_force(details.boot_set))
    if uid := details.stored.image_uid:
        fields.update(image=_format_image(uid, details.image_names))
    if uid := details.stored.rollback_image_uid:
        fields.update(rollback_image=_format_image(uid, details.image_names))
    return fields


def _format_image(uid: str, names: Mapping[str, str]) -> str:
    return f"{names.get(uid, 'deleted')} ({uid})"


def _format_field(name: str, value: Any) -> Iterator[tuple[str, str]]:
    """Yield the label and the text of each row of a field."""
    if isinstance(value, RecordedFile):
        yield name, value.filename
        yield "  size", format_size(value) or "-"
        yield "  mtime", value.mtime or "-"
        yield "  chksum", value.chksum or "-"
    elif isinstance(value, bool):
        yield name, _format_flags([value])
    elif not value:
        yield name, "-"
    elif name == "disable":  # A flag for each URL.
        yield name, _format_flags(value)
    else:
        lines = value if isinstance(value, list) else str(value).splitlines()
        yield name, str(lines[0])
        for line in lines[1:]:
            yield "", str(line)


def _format_flags(flags: Iterable[bool]) -> str:
    return " ".join("yes" if flag else "no" for flag in flags)


def object_change(change: ObjectChange) -> Iterator[Block]:
    """Render what `add` or `set` has done, and which heads have the files."""
    for file in change.files:
        if file.was_uploaded:
            yield f"Uploaded {file.path} as {file.filename}, {format_bytes(file.size)}."
        else:
            yield f"Registered {file.filename} as the {file.field}, {format_bytes(file.size)}."
    yield _SUMMARIES[change.outcome].format(label=change.label, fields=", ".join(change.changed_fields))
    yield from format_warnings(change.warnings)
    if change.can_roll_back:
        rollback = ctl(change.after.kind.plural, "rollback", change.after.argument)
        yield Message(t"To roll back: {rollback}")
    if change.copies:
        yield from copy_count(change.copies)
    if change.rollout:
        yield from finished_rollout(change.rollout)


def copy_count(copies: CopyCount) -> Iterator[Block]:
    """Render on how many heads each file is."""
    if copies.failure is not None:
        yield Message(t"It is not known which heads have the files: {copies.failure}")
    for field, holders in copies.holders.items():
        line = f"The {field} is on {len(holders.present)} of {format_count(copies.head_count, 'head')}"
        if holders.fetching:
            line += f", being copied to {len(holders.fetching)}"
        if holders.unread:
            line += f", not yet verified on {len(holders.unread)}"
        line += "."
        if holders.missing or holders.damaged:
            sync = ctl("--all-heads", "files", "sync", *operands(holders.filename))
            yield Message(t"{line} For the others: {sync}")
        else:
            yield line


def finished_rollout(rollout: Rollout) -> Iterator[Block]:
    """Render what all heads have after --wait."""
    if rollout.head_count is None:
        yield "It has no file to wait for."
    else:
        holders = rollout.head_count - len(rollout.skipped)
        yield f"Its files are on {holders} of {format_count(rollout.head_count, 'head')}."
    if rollout.lacks_kernel:
        yield "It has no kernel, so nodes get nothing from a boot directory. Set one with --kernel."
    for boot_set in rollout.boot_sets:
        if boot_set.mislabelled:
            yield f"The boot set of {boot_set.name} is active on {format_count(len(boot_set.in_force), 'head')}."
            yield from format_warnings(describe_mislabelled([boot_set]))
        elif len(boot_set.in_force) == 1:
            yield f"1 head now serves {boot_set.name}."
        elif boot_set.in_force:
            yield f"{len(boot_set.in_force)} heads now serve {boot_set.name}."
    yield from describe_without_directory(rollout.boot_sets)


def removal_plan(plans: Sequence[PlannedRemoval]) -> Iterator[Block]:
    """Render what `rm` would remove, and what would stop working."""
    for plan in plans:
        yield f"This removes {plan.stored.label} from the records of all heads."
        for file in plan.files:
            yield f"Its file {file.filename} ({format_size(file)}) stays until it is unused."
        if plan.boot_set:
            yield f"Warning: nodes that ask for {plan.boot_set.url} get nothing afterwards."
        for name in plan.booted_by:
            yield f"Warning: boot configuration {name} boots it."
        if plan.stored.kind is IMAGE:
            names = {plan.stored.uid: plan.stored.name}
            yield from format_rollback_needs(plan.stored.rollbacks, "After the removal it fails.", names)


def removal_done(removal: Removal) -> Iterator[Block]:
    """Render what `rm` has removed."""
    for removed in removal.objects:
        yield f"Removed {removed.stored.label}."
        if removed.stored.kind is BOOTCONFIG:
            yield from _list_settings(removed.stored, removal.image_names)
        yield from format_warnings(removed.warnings)
    if removal.may_free_space:
        yield Message(t"To see when the space can be freed: {ctl('files', 'unused')}")


def _list_settings(bootconfig: ReceivedObject, image_names: Mapping[str, str]) -> Iterator[Block]:
    """Render the values with which a boot configuration can be added again."""
    fields = {name: value for name, value in bootconfig.fields.items() if value and name not in ("uid", "name")}
    fields |= {name: file.filename for name, file in bootconfig.files.items()}
    if uid := bootconfig.image_uid:
        fields.update(image=_format_image(uid, image_names))
    rows = [row for name, value in fields.items() for row in _format_field(name, value)]
    width = max((len(name) for name, _ in rows), default=0)
    for name, text in rows:
        yield Verbatim(f"  {name:<{width}}  {text}")
