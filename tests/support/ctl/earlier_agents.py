"""Answers of the agents of earlier releases, for the tests of cw-headctl's fallbacks."""

from __future__ import annotations

from typing import Any

from tests.support.ctl.scripted_agent import Envelope, refused

NO_ROUTE = refused(404, "there is no such path", "no-such-path")
"""The answer to a route of a later release."""

_SERVICE_FIELDS = (
    *("name", "status", "unit", "description", "load_state", "active_state", "sub_state", "enabled"),
    *("since", "pid", "restarts", "result", "type", "starting", "should_run"),
)


def service_of_0_2(row: dict[str, Any]) -> dict[str, Any]:
    """A service with only systemd's states."""
    return {name: row[name] for name in _SERVICE_FIELDS}


def details_of_0_2(details: dict[str, Any]) -> dict[str, Any]:
    """The data of GET /head/service/NAME, without the journal and the state."""
    later = ("journal", "decision_steps", "paused_steps", "cause")
    fields = {name: value for name, value in details.items() if name not in later}
    return fields | {"service": service_of_0_2(details["service"])}


def without_plan(answer: Envelope) -> Envelope:
    """A dry run of an agent of 0.3.0 or earlier, which does not take it back as a plan."""
    status, envelope = answer
    meta = {name: value for name, value in envelope["meta"].items() if name != "max_plan_bytes"}
    return status, {**envelope, "meta": meta}
