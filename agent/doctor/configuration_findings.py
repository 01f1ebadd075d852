"""Findings about the configuration. The agent makes them, and so does cw-headctl, which works without an agent."""

from collections.abc import Iterable

from agent.base.text.advice import Message, Text, command, ctl, systemctl
from agent.doctor.finding import Cause, Finding, failed, warning

_APPLY = ctl("config", "apply", root=True)


def invalid_configuration(subject: str, error: Text, *, is_running: bool) -> Finding:
    """Return the finding for a file with which no agent starts. A running agent keeps the values that it has."""
    detail = Message(t"the agent cannot start again: {error}") if is_running else error
    apply = systemctl("reload", "clusterware-head-agent") if is_running else ctl("setup", root=True)
    todo = Message(t"fix this, then `{apply}`")
    return failed("configuration", subject, detail, todo, cause=Cause.INVALID_CONFIGURATION)


def unusable_ssh_key(path: str, detail: Text) -> Finding:
    """Return the finding for a key that cannot sign tokens."""
    todo = Message(
        t"set another key in [auth] ssh_key, or make host keys: `{command('ssh-keygen', '-A', root=True)}`. Then "
        t"run `{_APPLY}` and `{systemctl('restart', 'clusterware-head-agent')}`"
    )
    return failed("SSH key", path, detail, todo, cause="ssh-key-unusable")


def unapplied_configuration(check: str, subject: str, detail: Text, items: Iterable[str] = ()) -> Finding:
    """Return the finding for root's files that do not match the configuration."""
    todo = Message(t"run `{_APPLY}` there as root, and the command that it prints")
    return warning(check, subject, detail, todo, cause=Cause.NOT_APPLIED, command=_APPLY, items=items)
