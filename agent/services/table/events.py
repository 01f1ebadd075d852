"""The services of this head as a stream of events: first the table, then each change."""

import asyncio
from collections.abc import Callable, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from agent.base.text.service_names import short_name
from agent.services.state.facts import ServiceFacts
from agent.services.state.row import to_service
from agent.services.wire import Service
from agent.systemd.units import (
    JobEnded,
    SystemdDisconnected,
    SystemdSilent,
    TriggersChanged,
    Unit,
    UnitChanged,
    UnitEvent,
    UnitRemoved,
    UnitSnapshot,
)

MAX_PENDING = 1000
"""A subscriber with more pending changes gets the whole table again."""


class ServiceEventType(StrEnum):
    """The types of events, as the API names them."""

    TABLE = "table"
    """All services. It replaces the earlier state."""
    ADDED = "added"
    CHANGED = "changed"
    REMOVED = "removed"
    UNAVAILABLE = "lost"
    """The connection to systemd is lost. A table follows when it is back."""


class ServiceEvent(NamedTuple):
    """An event. `data` is a list of services, a service, or an object with the name of a unit or a reason."""

    type: ServiceEventType
    revision: int
    """It grows with every change."""
    data: Any


class ServiceEvents:
    """The table of services, and its subscribers."""

    def __init__(
        self,
        describe: Callable[[Unit], Service] = lambda unit: to_service(ServiceFacts(unit)),
        on_change: Callable[[Service | None, Service], None] = lambda _old, _new: None,
    ) -> None:
        """`describe` returns the row of a unit. `on_change` gets each changed row, except those of the first table."""
        self._describe = describe
        self._on_change = on_change
        self._services: dict[str, Service] = {}
        self._subscriptions: set[ServiceSubscription] = set()
        self.unavailable_reason: str | None = "systemd's units have not been read yet"
        """None while systemd is connected."""
        self.revision = 0

    def subscribe(self) -> ServiceSubscription:
        """Add a subscriber. Its first event is the table. Close it at the end."""
        subscription = ServiceSubscription(self)
        self._subscriptions.add(subscription)
        return subscription

    def unsubscribe(self, subscription: ServiceSubscription) -> None:
        """Remove a subscriber."""
        self._subscriptions.discard(subscription)

    def service(self, unit: str) -> Service | None:
        """The current state of a service, by the name of its unit."""
        return self._services.get(unit)

    @property
    def services(self) -> list[Service]:
        """All services, sorted by name."""
        return sorted(self._services.values(), key=lambda service: service.name)

    def on_event(self, event: UnitEvent) -> None:
        """Apply an event of systemd. This never waits for a subscriber."""
        match event:
            case UnitSnapshot(units):
                self._replace_table(units)
            case UnitChanged(unit):
                self.update(unit)
            case UnitRemoved(name):
                if self._services.pop(name, None) is not None:
                    self._publish(name, ServiceEventType.REMOVED)
            case JobEnded() | TriggersChanged() | SystemdSilent():
                pass
            case SystemdDisconnected(reason):
                if self.unavailable_reason is None:
                    self.unavailable_reason = reason
                    self._resend_table()

    def update(self, unit: Unit) -> None:
        """Publish the row of a unit if it has changed."""
        old = self._services.get(unit.name)
        new = self._describe(unit)
        if new != old:
            self._on_change(old, new)
            self._services[unit.name] = new
            event_type = ServiceEventType.ADDED if old is None else ServiceEventType.CHANGED
            self._publish(unit.name, event_type)

    def _replace_table(self, units: Sequence[Unit]) -> None:
        old = self._services
        self._services = {unit.name: self._describe(unit) for unit in units}
        for name, service in self._services.items():
            if self.revision and service != old.get(name):  # At revision 0, this is the first table.
                self._on_change(old.get(name), service)
        self.unavailable_reason = None
        self._resend_table()

    def _publish(self, unit: str, event_type: ServiceEventType) -> None:
        self.revision += 1
        for subscription in self._subscriptions:
            subscription.add(unit, event_type)

    def _resend_table(self) -> None:
        self.revision += 1
        for subscription in self._subscriptions:
            subscription.resend_table()


class ServiceSubscription:
    """The pending events of one subscriber. Several changes of a unit become one event with its current state."""

    def __init__(self, events: ServiceEvents) -> None:
        self._events = events
        self._table_pending = True
        self._pending: dict[str, ServiceEventType] = {}
        self.has_events = asyncio.Event()
        self.has_events.set()

    def add(self, unit: str, event_type: ServiceEventType) -> None:
        """Add a change of a unit."""
        if self._table_pending:
            return
        if self._pending.get(unit) is ServiceEventType.ADDED and event_type is ServiceEventType.CHANGED:
            event_type = ServiceEventType.ADDED  # The subscriber does not know the service yet.
        self._pending[unit] = event_type
        if len(self._pending) > MAX_PENDING:
            self.resend_table()
        self.has_events.set()

    def resend_table(self) -> None:
        """Replace all pending events with the table."""
        self._table_pending = True
        self._pending.clear()
        self.has_events.set()

    def take_events(self) -> list[ServiceEvent]:
        """Return and forget the pending events."""
        self.has_events.clear()
        if self._table_pending:
            self._table_pending = False
            return [self._table_event()]
        pending = self._pending
        self._pending = {}
        return [self._change_event(unit, event_type) for unit, event_type in pending.items()]

    def close(self) -> None:
        """End the subscription."""
        self._events.unsubscribe(self)

    def _table_event(self) -> ServiceEvent:
        events = self._events
        if events.unavailable_reason is not None:
            return ServiceEvent(ServiceEventType.UNAVAILABLE, events.revision, {"reason": events.unavailable_reason})
        return ServiceEvent(ServiceEventType.TABLE, events.revision, events.services)

    def _change_event(self, unit: str, event_type: ServiceEventType) -> ServiceEvent:
        revision = self._events.revision
        service = self._events.service(unit)
        if service is None:
            return ServiceEvent(ServiceEventType.REMOVED, revision, {"name": short_name(unit), "unit": unit})
        if event_type is ServiceEventType.REMOVED:  # The service has come back since.
            event_type = ServiceEventType.CHANGED
        return ServiceEvent(event_type, revision, service)
