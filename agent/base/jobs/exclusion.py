"""Mutual exclusion that refuses the second operation. Where that one should wait instead, use `asyncio.Lock`."""

from dataclasses import dataclass

from agent.base.errors import Conflict


@dataclass(slots=True, eq=False)
class Claim:
    """One operation's hold on an `Exclusion`. As a context manager, it is released at the end of the block."""

    reason: str
    data: object
    is_held: bool = True
    _is_kept: bool = False

    def keep(self) -> None:
        """Hold the claim beyond its block: until `release`, or until the agent restarts."""
        self._is_kept = True

    def release(self) -> None:
        """Let the next operation begin. A repeated call does not affect that operation."""
        self.is_held = False

    def __enter__(self) -> Claim:
        """Return the claim, which is already held."""
        return self

    def __exit__(self, *_: object) -> None:
        """Release the claim unless it is kept."""
        if not self._is_kept:
            self.release()


class Exclusion:
    """Admits one operation at a time. Claim it before the first await, or what was checked may no longer hold."""

    def __init__(self) -> None:
        self._last: Claim | None = None

    @property
    def is_claimed(self) -> bool:
        """Whether an operation is running."""
        return self._last is not None and self._last.is_held

    def claim(self, work: str, reason: str | None = None, data: object = None) -> Claim:
        """Begin `work`, such as "restore a backup". Raises Conflict (`busy`) during another operation.

        `reason` and `data` go into the errors of the operations that this claim refuses.
        """
        self.check_free(work)
        self._last = Claim(reason or f"another request, to {work}, is running. Try again when it has ended", data)
        return self._last

    def check_free(self, work: str) -> None:
        """Raise Conflict (`busy`) during an operation. `work` completes "cannot"."""
        if self._last is not None and self._last.is_held:
            raise Conflict(f"cannot {work}: {self._last.reason}", code="busy", data=self._last.data)
