"""cw-headctl bootconfigs history."""

from collections.abc import Iterator, Sequence

from agent.base.text.advice import Message, moment
from agent.ctl.client.api import request
from agent.ctl.commands.objects.lookup import get_object
from agent.ctl.commands.objects.records import BOOTCONFIG, RecordedFile
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Block, Verbatim
from agent.ctl.display.result import Result
from agent.images.wire import LIST_VERSIONS, BootVersion

_OBSTACLES = {
    "image-gone": "its image was deleted",
    "image-changed": "its image has other content by now",
    "file-gone": "one of its files is on no head any more",
}


def list_versions(arguments: Arguments) -> Result[list[BootVersion]]:
    """List the last versions of a boot configuration."""
    doing = f"list the versions of boot configuration {arguments.name}"
    bootconfig = get_object(arguments.agent, BOOTCONFIG, arguments.name, doing)
    reply = request(arguments.agent, LIST_VERSIONS.at(bootconfig.uid), doing=doing)
    return Result(reply.data, version_list, json=reply.raw_data)


def version_list(versions: Sequence[BootVersion]) -> Iterator[Block]:
    """Render each version with the values that differ from those of the one before."""
    for version in versions:
        yield _format_heading(version)
        values = _format_values(version)
        for field in version.changed:
            yield Verbatim(f"  {field:<9}  {values.get(field) or '-'}")
        if version.refused:
            yield Verbatim(f"  refused    {version.refused}")
        if version.obstacle:
            yield Verbatim(f"  note       {_OBSTACLES.get(version.obstacle, version.obstacle)}")


def _format_heading(version: BootVersion) -> Message:
    heading = Message(t"Version {version.number or 'without a number'}")
    if version.current:
        heading = Message(t"{heading} (current)")
    if version.at is None:
        return Message(t"{heading}, time and author unknown:")
    if version.by is None:
        return Message(t"{heading}, {moment(version.at)}:")
    return Message(t"{heading}, {moment(version.at)}, by {version.by}:")


def _format_values(version: BootVersion) -> dict[str, str | None]:
    files = {"kernel": version.kernel, "initramfs": version.initramfs}
    values: dict[str, str | None] = {
        field: RecordedFile.of_field(file).filename for field, file in files.items() if file
    }
    values["image"] = version.image_name or version.image
    values["cmdline"] = "(needs the permission BootConfigsWrite)" if version.cmdline is None else version.cmdline
    return values
