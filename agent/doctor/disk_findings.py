"""Findings about disks that do not answer. The agent and `cw-headctl doctor` both make them."""

from __future__ import annotations

from pathlib import Path

from agent.base.text.advice import Message, command, systemctl
from agent.doctor.finding import Finding, failed, warning

_TODO = Message(
    "start its file server, or thaw or repair its disk. The agent continues by itself: do not restart it. "
    "To see the mounts: `{}`. To see the errors: `{}`",
    command("cat", "/proc/mounts"),
    command("journalctl", "-k", "-p", "notice", root=True),
)


def silent_disk(name: str, directory: Path | None, *, hangs: bool = True) -> Finding:
    """Report the disk of a directory, such as the "file store". Until it `hangs`, it may only be slow."""
    if hangs:
        return failed("disk", name, Message("the {} {} does not answer", name, directory), _TODO, cause="disk-hangs")
    detail = Message("not known: the {} {} has not answered yet", name, directory)
    return warning("disk", name, detail, Message("ask again in a minute; if it stays, {}", _TODO), cause="not-known")


def lost_disk(name: str, loss: Message) -> Finding:
    """Report a directory that is not where it was at the start of the agent."""
    todo = Message(
        "mount its disk, or put the directory back. To see the errors: `{}`. If this stays afterwards, run `{}`",
        command("journalctl", "-k", "-p", "notice", root=True),
        systemctl("restart", "clusterware-head-agent"),
    )
    return failed("disk", name, loss, todo, cause="disk-gone")
