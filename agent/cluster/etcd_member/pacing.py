"""The timers of the supervisor's loop: when the next pass or attempt is due, and how long the member is silent."""

from agent.base.clock import Clock
from agent.base.jobs.loops import Pause
from agent.base.jobs.observed_time import ObservedDuration

QUICK_PASS_INTERVAL = 0.5
"""Seconds between two passes while a change is in progress."""
MAX_QUICK_PASSES = 20
"""The loop's own interval applies after so many quick passes without a change."""
REST_INTERVAL = 15.0
"""Seconds between two passes while a cluster with a surplus head has all its voters, and nothing changes."""


class Cooldown:
    """A time in which something is not done again."""

    def __init__(self, clock: Clock, seconds: float) -> None:
        self._clock = clock
        self._seconds = seconds
        self._until = 0.0

    @property
    def is_active(self) -> bool:
        """Whether it has started, and is not over."""
        return self._clock.monotonic() < self._until

    def start(self) -> None:
        """Count its full length from now."""
        self._until = self._clock.monotonic() + self._seconds

    def cancel(self) -> None:
        """End it early."""
        self._until = 0.0


class PassPace:
    """Passes follow quickly after a change, and are rare in a cluster that has settled."""

    def __init__(self, clock: Clock) -> None:
        self._quick_passes_left = MAX_QUICK_PASSES
        self._rest = Cooldown(clock, REST_INTERVAL)

    @property
    def is_resting(self) -> bool:
        """Whether this pass may be skipped."""
        return not self._quick_passes_left and self._rest.is_active

    def note_change(self) -> None:
        """Allow quick passes again."""
        self._quick_passes_left = MAX_QUICK_PASSES

    def end_pass(self, *, may_rest: bool, expects_change: bool) -> Pause | None:
        """Return the pause before the next pass, or None for the loop's own interval."""
        if may_rest:
            self._rest.start()
        else:
            self._rest.cancel()
        if not (expects_change and self._quick_passes_left):
            return None
        self._quick_passes_left -= 1
        return Pause(QUICK_PASS_INTERVAL)


class Silence:
    """The time for which a member has not answered, although it should have."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._duration: ObservedDuration | None = None

    @property
    def has_begun(self) -> bool:
        """Whether the time is being counted."""
        return self._duration is not None

    def begin(self) -> None:
        """Start to count, unless that has begun already."""
        self._duration = self._duration or ObservedDuration(self._clock.monotonic())

    def end(self) -> None:
        """The member has answered, or has a reason not to."""
        self._duration = None

    def exceeds(self, seconds: float) -> bool:
        """Note that the member is still silent, and return whether that has lasted longer than `seconds`."""
        return self._duration is not None and self._duration.observe(self._clock.monotonic()) > seconds
