"""The number of log lines is limited for each event, and for each subject of an event."""

from agent.log.throttle import EVENT_QUOTA, LogLine, Quota, Throttle

TWO = Quota(2, 60.0)


def allowed(throttle: Throttle, lines: int, now: float, event: str = "Unit failed", **subject: str) -> int:
    return sum(throttle.allow(LogLine(event, "info", subject, [], TWO), now) for _ in range(lines))


def test_each_subject_has_its_own_quota() -> None:
    throttle = Throttle()
    assert allowed(throttle, 5, 0.0, unit="a") == 2
    assert allowed(throttle, 5, 0.0, unit="b") == 2
    assert allowed(throttle, 5, 0.0, "Unit started again", unit="a") == 2


def test_suppressed_lines_are_reported_once_after_their_window() -> None:
    throttle = Throttle()
    allowed(throttle, 5, 0.0, unit="a")
    allowed(throttle, 2, 0.0, unit="b")
    assert throttle.pop_suppressed(59.9) == []
    (report,) = throttle.pop_suppressed(60.0)
    assert (report.count, report.subject) == (3, {"unit": "a"})
    assert len(throttle) == 0
    assert allowed(throttle, 5, 60.0, unit="a") == 2


def test_many_subjects_use_limited_memory() -> None:
    throttle = Throttle()
    assert sum(allowed(throttle, 1, 0.0, peer=str(number)) for number in range(1000)) == EVENT_QUOTA.lines
    assert len(throttle) == EVENT_QUOTA.lines + 1
    (report,) = throttle.pop_suppressed(60.0)
    assert (report.count, report.subject) == (800, {})
