"""The logging of repeated failures."""

from agent.base.jobs.outage import Outage

TIMEOUT = 5.0


def test_a_short_outage_is_not_logged() -> None:
    outage = Outage(100.0)
    assert not any(outage.should_log("refused", 100.0 + second, TIMEOUT) for second in range(5))
    assert not outage.end()


def test_each_reason_is_logged_once() -> None:
    outage = Outage(100.0)
    output = [outage.should_log(why, 105.0 + n, TIMEOUT) for n, why in enumerate(["a", "a", "b", "a", "b"])]
    assert output == [True, False, True, False, False]
    assert outage.end()
    assert not outage.end()


def test_the_number_of_logged_reasons_is_limited() -> None:
    outage = Outage(100.0)
    assert sum(outage.should_log(f"reason {number}", 200.0, TIMEOUT) for number in range(100)) == 5


def test_the_limit_can_be_one_reason() -> None:
    outage = Outage(100.0, max_reasons=1)
    assert sum(outage.should_log(f"reason {number}", 200.0, TIMEOUT) for number in range(100)) == 1
    assert outage.end()
