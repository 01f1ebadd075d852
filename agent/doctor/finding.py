"""Findings: the result of one check of one subject, with the next step if something is wrong.

cw-headctl imports this module. It uses no library, so that `doctor` works where the agent cannot start.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any

from agent.base.api.wire import steps_of
from agent.base.text.advice import AdviceStep, Command, Message, Part, Text, ctl, head

THIS_HEAD = "this head"
"""The subject of findings about the head that reports them."""
RUNTIME_CHECK = "runtime"
"""The check that tells the versions of Python and OpenSSL. `doctor` always shows its finding."""
OPEN_FILES_CHECK = "open files"
"""The check that tells the rules of a store without leases. `doctor` shows its finding, although it is `ok`."""
ETCD_VERSION_CHECK = "etcd version"
"""The check that tells of a newer etcd than the running one. `doctor` shows its finding too."""
_PATH = re.compile(r"(?<![\w:/.~-])/[^\s,;:()'\"`]+")
"""An absolute path in a text from elsewhere, such as the error of a program, but not that of a URL."""
_REDACTED_PATH = "(a path of that head)"
_REDACTED_COMMAND = "(a command that only that head shows)"


class Level(StrEnum):
    """The severity of a finding, in ascending order."""

    OK = "ok"
    WARNING = "warning"
    """It works, but it will stop working or does not work as well as it should."""
    FAILED = "failed"
    """Something does not work now."""

    @property
    def severity(self) -> int:
        """A number that is greater for a worse level."""
        return list(Level).index(self)


class Cause(StrEnum):
    """The causes on which another part of the agent or its command decides. Others stand beside their rule."""

    NO_QUORUM = "no-quorum"
    """Also the code of an error, which is the cause of the finding that reports the error."""
    RESTART_NEEDED = "restart-needed"
    INVALID_CONFIGURATION = "configuration-invalid"
    NOT_APPLIED = "configuration-not-applied"
    STARVED = "agent-starved"
    SLOW_DISK = "disk-slow"


CAUSES_OF_TIMEOUTS = (Cause.STARVED, Cause.SLOW_DISK)
"""Their findings come first, and have the advice for the timeouts that they explain."""


@dataclass(frozen=True, slots=True)
class FindingAction:
    """A request to the same agent that may solve the problem. It is safe to send if it does not."""

    title: str
    """One word for a button."""
    method: str
    path: str
    body: dict[str, Any] | None = None


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of a check for one subject."""

    check: str
    level: Level
    subject: str
    detail: str
    todo: str | None = None
    """The next steps as plain text. None if the level is `ok`. Empty for a timeout that another finding explains."""
    id: str | None = None
    """Identifies the problem (`agent.doctor.ignored`). None if the level is `ok`."""
    ignored: bool = False
    """True if an operator ignores this finding. It is then shown, but not counted."""
    action: FindingAction | None = None
    """A request with which a program can solve the problem."""
    cause: str | None = None
    """What is wrong, as a stable word for programs. None if the level is `ok`."""
    command: str | None = None
    """The shell command of the next step, if root can run it on this head as it is."""
    journal: tuple[str, ...] = ()
    """The last lines of a program that has failed, without secrets."""
    items: tuple[str, ...] = ()
    """The things that have the problem, such as files. With a further one, an ignored finding counts again."""
    steps: tuple[AdviceStep, ...] = ()
    """`todo` as data."""
    detail_steps: tuple[AdviceStep, ...] = ()
    """`detail` as data, if it has a command, a head, a time or a path."""

    @property
    def description(self) -> Message:
        """`detail` with its values."""
        return Message.from_steps(self.detail_steps, self.detail)

    @property
    def advice(self) -> Message:
        """`todo` with its values."""
        return Message.from_steps(self.steps, self.todo or "")


def reword(finding: Finding, *, detail: Text | None = None, todo: Text | None = None) -> Finding:
    """Return a finding with another detail or other advice."""
    if detail is not None:
        finding = replace(finding, detail=str(detail), detail_steps=steps_of(detail))
    if todo:
        finding = replace(finding, todo=str(todo), steps=Message.of(todo).steps)
    return finding


def ok(check: str, subject: str, detail: Text) -> Finding:
    """Return a finding of level `ok`."""
    return reword(Finding(check, Level.OK, subject, ""), detail=detail)


def warning(
    check: str,
    subject: str,
    detail: Text,
    todo: Text | None,
    action: FindingAction | None = None,
    *,
    cause: str,
    command: Command | None = None,
    items: Iterable[str] = (),
) -> Finding:
    """Return a finding of level `warning`."""
    line = str(command) if command else None
    finding = Finding(check, Level.WARNING, subject, "", action=action, cause=cause, command=line, items=tuple(items))
    return reword(finding, detail=detail, todo=todo)


def failed(
    check: str,
    subject: str,
    detail: Text,
    todo: Text | None,
    action: FindingAction | None = None,
    *,
    cause: str,
    command: Command | None = None,
    items: Iterable[str] = (),
) -> Finding:
    """Return a finding of level `failed`."""
    finding = warning(check, subject, detail, todo, action, cause=cause, command=command, items=items)
    return replace(finding, level=Level.FAILED)


def as_item(error: Text) -> str:
    """Return the item for an error whose code many errors share, so that ignoring one of them hides no other.

    Numbers do not count, because they change while the error lasts.
    """
    return re.sub(r"\d+", "#", str(error))


def make_service_action(verb: str, name: str) -> FindingAction:
    """Return the request that starts or restarts a service."""
    return FindingAction(verb.capitalize(), "POST", "/head/services", {"status": verb, "services": [name]})


def head_name(uid: str, self_uid: str) -> str:
    """Return the subject of a finding about a head."""
    return THIS_HEAD if uid == self_uid else uid


def worst_level(findings: Iterable[Finding]) -> Level:
    """Return the level of the worst finding that is not ignored, or `ok` if there is none."""
    levels = [finding.level for finding in findings if not finding.ignored]
    return max(levels, key=lambda level: level.severity, default=Level.OK)


def sort_findings(findings: Iterable[Finding]) -> list[Finding]:
    """Sort the worst findings first, and ignored ones last. Keep one of those with the same subject and detail.

    A loop that fails because of the database repeats the sentence of the database's own finding.
    """
    ordered = sorted(findings, key=lambda finding: (finding.ignored, -finding.level.severity))
    first: dict[tuple[str, str], Finding] = {}
    for finding in ordered:
        first.setdefault((finding.subject, finding.detail), finding)
    return [
        finding for finding in ordered if finding.level is Level.OK or first[finding.subject, finding.detail] is finding
    ]


def sort_for_reading(findings: Iterable[Finding]) -> list[Finding]:
    """Sort like `sort_findings`, but begin with a cause of timeouts, which puts the other findings in doubt."""
    return sorted(
        sort_findings(findings), key=lambda finding: finding.ignored or finding.cause not in CAUSES_OF_TIMEOUTS
    )


def redact_paths(finding: Finding, self_uid: str) -> Finding:
    """Replace the paths of this head. Callers on the network get findings without them."""
    advice = finding.advice
    hides_command = bool(_PATH.search(finding.command or ""))
    hides_step = any(map(_has_path, [*finding.description.commands, *advice.commands]))
    if finding.level is not Level.OK and (hides_command or hides_step):
        # The other steps go too: they may do harm without the missing one.
        advice = Message(t"to see the steps with their paths, run on {head(self_uid)}: {ctl('status', on=self_uid)}")
    return replace(
        reword(finding, detail=_redact_message(finding.description), todo=_redact_message(advice)),
        subject=_redact(finding.subject),
        command=None if hides_command else finding.command,
        journal=tuple(map(_redact, finding.journal)),
        items=tuple(map(_redact, finding.items)),
    )


def _has_path(command: Command) -> bool:
    words = [*command.words, *(word for chained in command.chained for word in chained.words)]
    return any(map(_PATH.search, words))


def _redact_message(message: Message) -> Message:
    def redact(part: Part | Command) -> Part | Command:
        if isinstance(part, Command):
            return part
        if part.kind == "path":
            return Part("name", _REDACTED_PATH)
        return Part("name", _redact(part.text)) if part.kind == "name" else part

    message = message.map_commands(lambda command: _REDACTED_COMMAND if _has_path(command) else command)
    return Message.of(*map(redact, message.parts))


def _redact(text: str) -> str:
    return _PATH.sub(_REDACTED_PATH, text)
