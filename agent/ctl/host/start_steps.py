"""Explains why systemd has failed before it ran the program of a unit. Pure functions.

The exit status names the step (systemd.exec(5), "Process Exit Codes"). systemd's own message often names no file.
"""

import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from agent.base.text.advice import Message, Text, command, ctl


class StartStep(NamedTuple):
    """A step, the settings that name its files, and what those files must be."""

    name: str
    settings: tuple[str, ...] = ()
    requirement: str = ""


class StartFailure(NamedTuple):
    """A failed step, and what this machine shows about it."""

    unit: str
    step: StartStep
    files: Mapping[Path, str | None]
    """The files that the step uses, each with its SELinux type if SELinux enforces."""
    unit_files: Sequence[Path]
    selinux_advice: Sequence[Message] = ()


_DIRECTORY = "must be a directory on a writable disk, and not a symbolic link"
_MOUNTS = ("ReadWritePaths", "ReadOnlyPaths", "BindPaths", "BindReadOnlyPaths", "InaccessiblePaths", "StateDirectory")
CREDENTIALS = StartStep(
    "CREDENTIALS", ("LoadCredential",), "must be a readable file below 1 MiB, but base.ini may be absent"
)
GROUP = StartStep("GROUP")
_USER = StartStep("USER")
_SPAWN = StartStep("spawn", ("EnvironmentFile",), "must be a file that root can read")
_STEPS = {
    200: StartStep("CHDIR", ("WorkingDirectory",), "must be a directory that the unit's user can enter"),
    203: StartStep("EXEC", ("ExecStart", "ExecStartPre"), "must be a program that the unit's user can run"),
    209: StartStep("STDOUT", ("StandardOutput",), "must be a file that root can write"),
    216: GROUP,
    217: _USER,
    222: StartStep("STDERR", ("StandardError",), "must be a file that root can write"),
    226: StartStep("NAMESPACE", _MOUNTS, "must be reachable for root"),
    233: StartStep("RUNTIME_DIRECTORY", ("RuntimeDirectory",), _DIRECTORY),
    238: StartStep("STATE_DIRECTORY", ("StateDirectory",), _DIRECTORY),
    243: CREDENTIALS,
}
_STEP_STATUSES = range(200, 246)
_PARENTS = {"StateDirectory": "/var/lib/", "RuntimeDirectory": "/run/"}


def find_failed_step(unit: Mapping[str, str]) -> StartStep | None:
    """Return the step at which the last start of a unit has failed. `unit` has the output of `systemctl show`."""
    # While systemd starts the unit, the exit status may be that of an earlier run.
    if unit.get("ActiveState") == "active" or is_starting(unit):
        return None
    if unit.get("Result") == "resources":
        return _SPAWN
    earlier_commands = unit.get("ExecCondition", "") + unit.get("ExecStartPre", "")
    statuses = re.findall(r"ignore_errors=no ;[^}]* code=exited ; status=(\d+)", earlier_commands)
    for status in map(int, [*statuses, unit.get("ExecMainStatus") or 0]):
        if status in _STEP_STATUSES:
            return _STEPS.get(status, StartStep(str(status)))
    return None


def is_starting(unit: Mapping[str, str]) -> bool:
    """Return whether an attempt to start the unit is under way."""
    return unit.get("SubState") in ("condition", "start-pre", "start")


def list_step_files(step: StartStep, unit_text: str) -> list[Path]:
    """Return the files that a step uses. `unit_text` is the unit file, followed by its drop-ins."""
    paths: list[str] = []
    for setting in step.settings:
        values: list[str] = []
        for value in re.findall(rf"(?m)^[ \t]*{setting}[ \t]*=(.*)", unit_text):
            values = [*values, value.strip()] if value.strip() else []  # An empty value resets the list.
        paths += _parse_paths(setting, values)
    absolute = [path for path in paths if path.startswith("/") and "\0" not in path]
    return list(dict.fromkeys(Path(path.replace("%%", "%")) for path in absolute))


def _parse_paths(setting: str, values: Sequence[str]) -> list[str]:
    if setting in ("LoadCredential", "StandardOutput", "StandardError"):  # NAME:PATH. The last one of a name counts.
        return list(dict(value.partition(":")[::2] for value in values).values())
    if setting in ("WorkingDirectory", "EnvironmentFile"):
        return list(values)
    words: list[str] = []
    for value in values:
        with suppress(ValueError):  # systemd ignores such a line too.
            words += shlex.split(value)[: 1 if setting.startswith("Exec") else None]
    if setting == "InaccessiblePaths":  # The optional ones are the many that the sandbox hides.
        return words
    if setting.startswith("Bind"):
        words = [word.partition(":")[0] for word in words]
    return [_PARENTS.get(setting, "") + word.lstrip("-+:@!") for word in words]


def describe_failure(failure: StartFailure) -> Message:
    """Return the step, with the files that may be involved."""
    files = [Message(t"{path} ({label})") if label else path for path, label in failure.files.items()]
    sources = Message.join(", ", files or failure.unit_files or [failure.unit])
    return Message(t"systemd could not start it: step {failure.step.name} failed, which depends on {sources}")


def recommend_remedy(failure: StartFailure) -> Message:
    """Return what to check and correct. `setup` then writes the drop-ins again, and starts the agent."""
    steps: list[Text] = [*failure.selinux_advice]
    if failure.files:
        show = command("ls", "-ldLZ", *failure.files, root=True)
        steps.append(Message(t"Each path {failure.step.requirement}. Check that with `{show}`"))
    if failure.step in (_USER, GROUP):
        create = command("systemd-sysusers", root=True)
        steps.append("The unit's user and groups must be in /etc/passwd and /etc/group, or in a directory service")
        steps.append(Message(t"To create the agent's own, run `{create}`"))
    steps.append(Message(t"For the unit's settings and drop-ins, see `{command('systemctl', 'cat', failure.unit)}`"))
    steps.append(Message(t"After the correction, run `{ctl('setup', root=True)}`"))
    return Message.join(". ", steps)
