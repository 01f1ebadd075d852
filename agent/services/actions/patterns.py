"""Which services a pattern leaves out of an action. Pure. cw-headctl imports this module for its plans."""

from agent.base.host.names import ETCD_UNIT, SERVICE_UNIT

OWN_UNITS = (SERVICE_UNIT, ETCD_UNIT)
"""No pattern selects these."""
DISABLED_STATES = ("disabled", "indirect", "linked", "linked-runtime", "masked", "masked-runtime")
"""The states of a unit file after `disable` or `mask`. A static unit cannot be disabled."""


def is_stopped(active_state: str, service_type: str, *, stop_requested: bool) -> bool:
    """Return whether a restart by a pattern skips a service: it is down, and is no daemon that has crashed."""
    if active_state == "failed":
        return stop_requested or service_type == "oneshot"
    return active_state in ("inactive", "deactivating")
