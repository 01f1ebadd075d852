"""cw-headctl bootconfigs ls."""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from agent.boot.wire import SetHeads
from agent.ctl.client.api import decode
from agent.ctl.commands.objects.formats import (
    describe_without_directory,
    format_in_force,
    format_list_footer,
    format_served_image,
    format_size,
)
from agent.ctl.commands.objects.local_copies import LocalCopies
from agent.ctl.commands.objects.lookup import list_names, list_objects
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE, RecordedFile
from agent.ctl.commands.objects.rollout.boot_sets import find_sets, to_json_with_set
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Block, Column, Extra, Table
from agent.ctl.display.result import Result


class BootconfigSummary(Struct, frozen=True):
    """The fields of a boot configuration that the list shows."""

    uid: str
    name: str
    boot_style: str
    cmdline: str | None
    image: str | None = None
    kernel: RecordedFile | None = None
    initramfs: RecordedFile | None = None


class BootconfigList(Struct, frozen=True):
    """The boot configurations. Each mapping is by uid."""

    bootconfigs: Sequence[BootconfigSummary]
    image_names: Mapping[str, str]
    boot_sets: Mapping[str, SetHeads]
    platform_command: str | None


def list_bootconfigs(arguments: Arguments) -> Result[BootconfigList]:
    """List the boot configurations, each with its image, and the number of heads on which its boot set is active."""
    agent = arguments.agent
    listed = list_objects(agent, BOOTCONFIG)
    image_names = list_names(agent, IMAGE)
    boot_sets = find_sets(agent, listed.objects)
    copies = LocalCopies(agent)
    bootconfigs = [decode(stored.fields | copies.add_sizes(stored), BootconfigSummary) for stored in listed.objects]
    return Result(
        BootconfigList(bootconfigs, image_names, boot_sets, listed.platform_command),
        bootconfig_list,
        json=[to_json_with_set(stored, boot_sets.get(stored.uid)) for stored in listed.objects],
    )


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
    boot_set = listed.boot_sets.get(bootconfig.uid)
    if boot_set and boot_set.other_images:
        served = ", ".join(sorted(set(map(format_served_image, boot_set.other_images.values()))))
        nodes = "some nodes" if boot_set.in_force else "nodes"
        image = f"{image or '-'} ({nodes} get {served})"
    row = [
        bootconfig.name,
        image,
        format_size(bootconfig.kernel),
        format_size(bootconfig.initramfs),
        bootconfig.boot_style,
        bootconfig.cmdline or None,
    ]
    if listed.boot_sets:
        row.append(format_in_force(boot_set))
    return row
