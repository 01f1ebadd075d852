"""The events that subscribers of the services get."""

from dataclasses import replace

import pytest

from agent.services.table.events import (
    MAX_PENDING,
    ServiceEvent,
    ServiceEvents,
    ServiceEventType,
    ServiceSubscription,
)
from agent.systemd.units import SystemdDisconnected, Unit, UnitChanged, UnitRemoved, UnitSnapshot

A = Unit(name="clusterware-a.service", active_state="active", sub_state="running", load_state="loaded", main_pid=7)
B = replace(A, name="clusterware-b.service", active_state="failed", sub_state="failed", main_pid=0)


@pytest.fixture
def changes() -> ServiceEvents:
    changes = ServiceEvents()
    changes.on_event(UnitSnapshot((B, A)))
    return changes


def take(reader: ServiceSubscription) -> list[tuple[str, object]]:
    """The type of each pending event, with the services that it contains."""

    def about(event: ServiceEvent) -> object:
        match event.data:
            case list(rows):
                return [row.name for row in rows]
            case dict(data):
                return data.get("name", data.get("reason"))
            case row:
                return row.name, row.status

    return [(str(event.type), about(event)) for event in reader.take_events()]


def test_the_first_event_is_the_table(changes: ServiceEvents) -> None:
    reader = changes.subscribe()
    assert reader.has_events.is_set()
    assert take(reader) == [("table", ["clusterware-a", "clusterware-b"])]
    assert not reader.has_events.is_set()
    changes.on_event(UnitChanged(A))
    assert not reader.has_events.is_set()
    assert reader.take_events() == []


def test_changes_have_a_type_and_a_growing_revision(changes: ServiceEvents) -> None:
    reader = changes.subscribe()
    (table,) = reader.take_events()
    changes.on_event(UnitChanged(replace(A, active_state="inactive", main_pid=0)))
    (changed,) = reader.take_events()
    changes.on_event(UnitChanged(replace(A, name="clusterware-c.service")))
    (added,) = reader.take_events()
    changes.on_event(UnitRemoved(B.name))
    (removed,) = reader.take_events()
    assert [changed.type, added.type, removed.type] == [
        ServiceEventType.CHANGED,
        ServiceEventType.ADDED,
        ServiceEventType.REMOVED,
    ]
    assert changed.data.status == "down"
    assert removed.data == {"name": "clusterware-b", "unit": "clusterware-b.service"}
    assert table.revision < changed.revision < added.revision < removed.revision


def test_several_changes_of_a_unit_become_one_event(changes: ServiceEvents) -> None:
    reader = changes.subscribe()
    reader.take_events()
    for state in ("deactivating", "inactive", "activating", "active", "inactive"):
        changes.on_event(UnitChanged(replace(A, active_state=state, main_pid=0)))
    assert take(reader) == [("changed", ("clusterware-a", "down"))]


def test_an_added_unit_that_changes_is_one_added_event(changes: ServiceEvents) -> None:
    reader = changes.subscribe()
    reader.take_events()
    new = replace(A, name="clusterware-c.service")
    changes.on_event(UnitChanged(new))
    changes.on_event(UnitChanged(replace(new, main_pid=9)))
    changes.on_event(UnitRemoved(B.name))
    changes.on_event(UnitChanged(B))
    assert take(reader) == [("added", ("clusterware-c", "up")), ("added", ("clusterware-b", "down"))]
    changes.on_event(UnitRemoved("clusterware-unknown.service"))
    assert reader.take_events() == []


def test_a_lost_connection_is_one_event_and_ends_with_a_table(changes: ServiceEvents) -> None:
    reader = changes.subscribe()
    reader.take_events()
    changes.on_event(UnitChanged(replace(A, main_pid=9)))
    changes.on_event(SystemdDisconnected("the bus is away"))
    changes.on_event(SystemdDisconnected("it still is"))
    assert take(reader) == [("lost", "the bus is away")]
    assert take(changes.subscribe()) == [("lost", "the bus is away")]
    changes.on_event(UnitSnapshot((A,)))
    assert take(reader) == [("table", ["clusterware-a"])]


def test_before_the_first_snapshot_services_are_unavailable() -> None:
    (event,) = ServiceEvents().subscribe().take_events()
    assert event.type is ServiceEventType.UNAVAILABLE
    assert "not been read" in event.data["reason"]


def test_a_slow_subscriber_gets_the_table_again(
    changes: ServiceEvents,
) -> None:
    reader, other = changes.subscribe(), changes.subscribe()
    reader.take_events()
    other.take_events()
    for number in range(MAX_PENDING + 1):
        changes.on_event(UnitChanged(replace(A, name=f"clusterware-{number}.service")))
        other.take_events()
    ((what, names),) = take(reader)
    assert what == "table"
    assert isinstance(names, list)
    assert len(names) == MAX_PENDING + 3
    assert other.take_events() == []


def test_a_closed_subscription_gets_no_events(changes: ServiceEvents) -> None:
    reader = changes.subscribe()
    reader.take_events()
    reader.close()
    changes.on_event(UnitRemoved(A.name))
    assert not reader.has_events.is_set()
