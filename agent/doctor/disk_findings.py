"""Findings about disks that do not answer. The agent and `cw-headctl doctor` both make them."""

from pathlib import Path

from agent.base.text.advice import Message, command, systemctl
from agent.doctor.finding import Finding, failed, warning

_SHOW_KERNEL_LOG = command("journalctl", "-k", "-p", "notice", root=True)
_TODO = Message(
    t"start its file server, or thaw or repair its disk. The agent continues by itself: do not restart it. To see "
    t"the mounts: `{command('cat', '/proc/mounts')}`. To see the errors: `{_SHOW_KERNEL_LOG}`"
)


def silent_disk(name: str, directory: Path | None, *, hangs: bool = True) -> Finding:
    """Report the disk of a directory, such as the "file store". Until it `hangs`, it may only be slow."""
    if hangs:
        return failed("disk", name, Message(t"the {name} {directory} does not answer"), _TODO, cause="disk-hangs")
    detail = Message(t"not known: the {name} {directory} has not answered yet")
    return warning("disk", name, detail, Message(t"ask again in a minute; if it stays, {_TODO}"), cause="not-known")


def lost_disk(name: str, loss: Message) -> Finding:
    """Report a directory that is not where it was at the start of the agent."""
    show_kernel_log = command("journalctl", "-k", "-p", "notice", root=True)
    todo = Message(
        t"mount its disk, or put the directory back. To see the errors: `{show_kernel_log}`. If this stays "
        t"afterwards, run `{systemctl('restart', 'clusterware-head-agent')}`"
    )
    return failed("disk", name, loss, todo, cause="disk-gone")
