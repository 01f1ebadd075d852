"""The output of `bootconfigs ls` and `rollback`."""

from __future__ import annotations

from collections.abc import Iterator

from agent.ctl.commands.objects.bootconfigs.results import BootconfigList, BootconfigRollback, BootconfigSummary
from agent.ctl.commands.objects.formats import (
    describe_without_directory,
    format_in_force,
    format_list_footer,
    format_size,
    format_warnings,
)
from agent.ctl.commands.objects.records import BOOTCONFIG, ReceivedObject, RecordedFile
from agent.ctl.commands.objects.views import finished_rollout
from agent.ctl.display.blocks import Block, Column, Extra, Table, Verbatim


def bootconfig_list(listed: BootconfigList) -> Iterator[Block]:
    """Render the boot configurations. The column `in force` needs a boot directory."""
    columns: list[Column] = ["name", "image", "kernel", "initramfs", "style", Extra("cmdline")]
    if listed.boot_sets:
        columns.append("in force")
    yield Table(columns, [_make_row(bootconfig, listed) for bootconfig in listed.bootconfigs])
    yield from describe_without_directory(listed.boot_sets.values())
    yield from format_list_footer(BOOTCONFIG, listed.platform_command, is_empty=not listed.bootconfigs)


def _make_row(bootconfig: BootconfigSummary, listed: BootconfigList) -> list[str | None]:
    image = None
    if bootconfig.image:
        image = listed.image_names.get(bootconfig.image, f"{bootconfig.image} (deleted)")
    row = [
        bootconfig.name,
        image,
        format_size(bootconfig.kernel),
        format_size(bootconfig.initramfs),
        bootconfig.boot_style,
        bootconfig.cmdline or None,
    ]
    if listed.boot_sets:
        row.append(format_in_force(listed.boot_sets.get(bootconfig.uid)))
    return row


def bootconfig_rollback(rollback: BootconfigRollback) -> Iterator[Block]:
    """Render each field that a rollback changes, with both of its values."""
    if rollback.is_dry_run:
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
