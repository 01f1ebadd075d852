"""Formats the cells and sentences that the views of all kinds of objects share."""

import re
from collections.abc import Iterable, Iterator

from agent.base.text.advice import Message, Part, Text, ctl, head, moment
from agent.base.text.formatting import format_bytes
from agent.boot.wire import ServedImage, SetHeads
from agent.copies.platform_commands import help_command
from agent.ctl.commands.objects.records import ObjectKind, RecordedFile

_TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)")


def format_size(file: RecordedFile | None) -> str | None:
    """Format the size of a file. None without a file."""
    if file is None:
        return None
    if file.size is None:
        return "unknown"
    return format_bytes(file.size)


def recorded_time(mtime: str | None) -> Part | None:
    """Return the `mtime` of a reference to a file, if it is a time. A client can set any text."""
    return moment(mtime) if mtime and _TIME.fullmatch(mtime) else None


def format_in_force(boot_set: SetHeads | None) -> str | None:
    """Format the number of heads on which a boot set is active. None without a set."""
    if boot_set is None:
        return None
    serving = len(boot_set.in_force)
    return f"{serving} of {serving + len(boot_set.behind)}"


def format_served_image(image: ServedImage) -> str:
    """Return the name of an image that nodes get, or its file if no image has that."""
    return image.name or f"the file {image.filename}"


def describe_behind(sets: Iterable[SetHeads]) -> list[Text]:
    """Return a sentence for each head on which one of the sets is not known to be active."""
    return [_describe_head(boot_set, uid) for boot_set in sets for uid in boot_set.behind]


def _describe_head(boot_set: SetHeads, uid: str) -> Message:
    subject = head(uid, "Head ")
    reason = boot_set.behind[uid]
    if other := boot_set.other_images.get(uid):
        reason += f". Its nodes get {'image ' if other.name else ''}{format_served_image(other)}"
    if uid in boot_set.awaiting:  # It may serve the current set, and only have to verify it again.
        return Message(t"{subject} is waiting for the files of {boot_set.name}: {reason}.")
    return Message(t"{subject} does not serve the current version of {boot_set.name}: {reason}.")


def describe_without_directory(sets: Iterable[SetHeads]) -> list[str]:
    """Return one sentence for each head that serves none of the sets, because it has no boot directory."""
    names = {uid: name for boot_set in sets for uid, name in boot_set.without_directory.items()}
    return [f"{name} has no boot directory, so it serves nothing." for name in sorted(names.values())]


def describe_mislabelled(sets: Iterable[SetHeads]) -> list[Message]:
    """Return a warning for each head on which one of the sets has a wrong SELinux label."""
    return [
        Message(
            t"a wrong SELinux label may keep the web server of {head(uid, 'head ')} from serving {boot_set.name}. "
            t"For the restorecon command, run: {ctl('--head', uid, 'doctor')}"
        )
        for boot_set in sets
        for uid in boot_set.mislabelled
    ]


def format_warnings(warnings: Iterable[Text]) -> list[Message]:
    """Return a line for each warning."""
    return [Message(t"Warning: {warning}") for warning in warnings]


def format_list_footer(kind: ObjectKind, platform_command: str | None, *, is_empty: bool) -> Iterator[Text]:
    """Yield the line below a table of objects, if it needs one."""
    if platform_command:
        yield Message(t"The platform's objects are not listed. For them, run: {help_command(platform_command)}")
    elif is_empty:
        yield f"There is no {kind.noun}."
