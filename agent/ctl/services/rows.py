"""The rows of GET /head/services, also from an agent of 0.2, which sends no state."""

from __future__ import annotations

from typing import Any

_STATES = {"activating": "starting", "deactivating": "stopping", "failed": "failed", "inactive": "stopped"}


def with_state(service: dict[str, Any]) -> dict[str, Any]:
    """Return a row with `state`, `reason`, `level`, `command` and `expected`."""
    if "state" in service:
        return service
    is_up, should_run = service["status"] == "up", service.get("should_run", False)
    state = _STATES.get(service["active_state"], "ready" if is_up else "unknown")
    return {
        **service,
        "state": "starting" if service.get("starting") else state,
        "reason": f"systemd calls it {service['active_state']}; an agent of 0.2 tells no more",
        "level": "failed" if should_run and not is_up else "ok",
        "command": None,
        "expected": is_up or should_run,
    }
