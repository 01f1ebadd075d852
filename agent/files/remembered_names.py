"""Remembers names that are outside the database, so that a name which disappears still counts for `files.min_age`."""

import errno
from collections.abc import Mapping, Set

import msgspec
from msgspec import Struct
from msgspec.structs import asdict

from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState
from agent.base.text.advice import Message, command
from agent.config import LiveConfig
from agent.config.values import duration


def release_names(
    released: Mapping[str, float], before: Set[str], after: Set[str], now: float, min_age: float
) -> dict[str, float]:
    """Return the names that have disappeared less than `min_age` ago, each with the time at which that was seen.

    Times are `Clock.monotonic`, the seconds since the machine booted, so a wrong date does no harm.
    """
    return {
        name: since
        for name, since in {**released, **dict.fromkeys(before - after, now)}.items()
        if name not in after and seconds_since(since, now) < min_age
    }


def seconds_since(since: float, now: float) -> float:
    """Return the seconds that have passed at least. After a reboot, only the time since then counts."""
    return now - since if since <= now else now


class RememberedNames[S: Struct]:
    """A state of type `shape` in the file `filename` of the state directory. Methods raise Unavailable."""

    def __init__(self, shape: type[S], state_file: PersistentState, filename: str, live: LiveConfig) -> None:
        self._shape = shape
        self._state_file = state_file
        self._filename = filename
        self._live = live
        self._state: S | None = None
        self._is_saved = True

    async def load(self) -> S:
        """Return the state."""
        if self._state is None:
            path = self._live.config.state.directory / self._filename
            try:
                self._state = msgspec.convert(await self._state_file.read() or {}, self._shape)
            except (Unavailable, msgspec.ValidationError) as err:
                why = err.message if isinstance(err, Unavailable) else Message(t"cannot read {path}: {err}")
                raise Unavailable(
                    Message(
                        t"cannot tell which files were needed a short time ago: {why}. If no image, kernel or ISO "
                        t"was replaced in the last {duration().format(self._live.config.files.min_age)}, run: "
                        t"{command('rm', path, root=True)}"
                    )
                ) from err
        return self._state

    async def save(self, state: S) -> str | None:
        """Save a changed state. On a full disk it stays in memory, because files must be removable then.

        Returns the error of a full disk, or None.
        """
        if state == self._state and self._is_saved:
            return None
        problem = None
        try:
            await self._state_file.write(asdict(state))
        except Unavailable as err:
            if not (isinstance(err.__cause__, OSError) and err.__cause__.errno in (errno.ENOSPC, errno.EDQUOT)):
                listing = command("ls", "-ld", self._live.config.state.directory)
                raise Unavailable(Message(t"cannot save which files are needed: {err}. Run: {listing}")) from err
            problem = err.reason
        self._state, self._is_saved = state, problem is None
        return problem
