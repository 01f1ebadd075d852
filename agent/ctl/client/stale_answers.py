"""Tells the operator that a command has read the records of a head without a quorum. No view needs to."""

from agent.base.text.advice import Message, head
from agent.base.text.formatting import format_duration


class StaleAnswers:
    """The heads whose last answer had X-Stale. Only the last counts, because a command may wait for the quorum."""

    def __init__(self) -> None:
        self.own_uid: str | None = None
        """Known once the command has listed the heads. A request may name this head like any other."""
        self._ages: dict[str | None, str | None] = {}

    def note(self, uid: str | None, age: str | None) -> None:
        """Remember the header of an answer. `uid` is None for this head."""
        self._ages[None if uid == self.own_uid else uid] = age

    def list_warnings(self) -> list[Message]:
        """Return a line for each such head."""
        ages = {None if uid == self.own_uid else uid: age for uid, age in self._ages.copy().items()}
        return [_describe(uid, float(age)) for uid, age in sorted(ages.items(), key=str) if age]

    def clear(self) -> None:
        """Forget the answers so far."""
        self._ages.clear()


def _describe(uid: str | None, age: float) -> Message:
    name = head(uid, "head ") if uid else "this head"
    return Message(t"Warning: {name} has no quorum. Its records are {format_duration(age)} old, and may be outdated.")


STALE_ANSWERS = StaleAnswers()
"""Those of this process."""
