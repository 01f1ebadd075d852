"""What stops a cleanup that names no files: something that the search could not see. cw-headctl imports this module."""

from collections.abc import Sequence
from typing import NamedTuple

from agent.base.text.advice import Message, ctl
from agent.files.wire import KeptFile

_MAX_SHOWN = 3


class Blocker(NamedTuple):
    """`path` is absolute outside the store. `problem` follows it in a sentence, and `remedy` follows "To fix that,"."""

    path: str
    problem: str
    remedy: Message

    @property
    def effect(self) -> str:
        """The problem and what follows from it."""
        return f"{self.problem}, so files that nodes boot may look unused"

    @property
    def reason_to_keep(self) -> str:
        """Follows the name of anything that stays because of it."""
        return f"may be needed: {self.path} {self.problem}"

    def describe(self) -> KeptFile:
        """Return it as an answer has it."""
        return KeptFile.of(self.path, Message(t"{self.effect}. To fix that, {self.remedy}"))


def explain_refusal(blockers: Sequence[KeptFile]) -> Message:
    """Name the first blockers with their remedies. Those with the same remedy count as one."""
    by_reason: dict[str, KeptFile] = {}
    for blocker in blockers:
        by_reason.setdefault(blocker.reason, blocker)
    shown = list(by_reason.values())[:_MAX_SHOWN]
    sentences = [Message(t"{blocker.filename} {blocker.message}.") for blocker in shown]
    # With a command of its own, a reason gets no hint at --force from cw-headctl.
    others = f" and {len(blockers) - len(shown)} more paths" if len(blockers) > len(shown) else ""
    sentences.append(Message(t"To check that{others}, run: {ctl('files', 'unused')}"))
    return Message.join(" ", sentences)
