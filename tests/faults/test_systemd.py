"""Faults of D-Bus and systemd.

A bus at its limit of pending calls is covered only in tests/systemd/test_unit_manager.py: 200 concurrent calls,
without a whole agent.
"""

import signal

import pytest

from agent.systemd.liveness import MAX_SILENCE
from tests.faults.checks import is_named, is_well, raises_no_alarm, rest_works
from tests.faults.heads import SERVICE, Head, Site, slowed
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.bus, pytest.mark.release]
UNIT = f"{SERVICE}.service"


@pytest.fixture
async def head(site: Site) -> Head:
    one = await site.start(f"[services]\npatterns = {SERVICE}*\n")
    await is_well(one)
    return one


async def only_services_suffer(head: Head) -> None:
    async def is_refused() -> None:
        body = {"status": "restart", "services": [SERVICE]}
        assert (await head.daemon.ask("POST", "/head/services", body))[0] == 503

    assert (await head.daemon.ask("GET", "/readyz"))[0] == 503
    assert await head.metric("service_state") == [f'{{state="unknown",unit="{SERVICE}"}} 1.0']
    assert await head.metric("unit_up") == []
    await rest_works(head, [head.writes_records, head.lists_files, head.gives_metrics], [is_refused])


async def state_is_not_known(head: Head) -> None:
    (row,) = await head.daemon.data("GET", "/head/services")
    assert (row["state"], row["status"], row["level"]) == ("unknown", "up", "failed")
    shown = await head.daemon.data("GET", f"/head/service/{SERVICE}")
    assert shown["service"]["state"] == "unknown"


async def has_restarted_the_service(head: Head) -> None:
    await is_well(head)
    assert "StartUnit" in head.systemd.calls


async def test_the_bus_is_gone(head: Head) -> None:
    await head.systemd.disconnect()
    head.bus.stop()
    head.systemd.kill(UNIT)
    await is_named(head, "system bus", "systemctl status dbus")
    await only_services_suffer(head)

    head.bus.start()
    await head.systemd.connect()
    await has_restarted_the_service(head)


async def test_the_bus_hangs(head: Head) -> None:
    head.bus.send_signal(signal.SIGSTOP)
    head.systemd.kill(UNIT)
    await is_named(head, "D-Bus does not answer", "systemctl restart dbus")
    await state_is_not_known(head)
    await only_services_suffer(head)

    head.bus.send_signal(signal.SIGCONT)
    await has_restarted_the_service(head)


async def test_the_agent_starts_while_the_bus_hangs(head: Head) -> None:
    head.bus.send_signal(signal.SIGSTOP)
    await head.site.skip(MAX_SILENCE)
    await head.restart()
    await is_named(head, "D-Bus does not answer", "systemctl restart dbus")
    await rest_works(head, [head.writes_records, head.lists_files], pause=MAX_SILENCE)

    head.bus.stop()
    head.bus.start()
    await head.systemd.connect()
    await is_well(head)


async def test_systemd_is_gone(head: Head) -> None:
    await head.systemd.disconnect()
    head.systemd.kill(UNIT)
    await is_named(head, "systemd has left", "systemctl daemon-reexec")
    await only_services_suffer(head)

    await head.systemd.connect()
    await has_restarted_the_service(head)


async def test_systemd_hangs(head: Head) -> None:
    head.systemd.hang()
    head.systemd.kill(UNIT)
    await is_named(head, "systemd does not answer", "_PID=1.*reboot")
    await state_is_not_known(head)
    await only_services_suffer(head)

    head.systemd.resume()
    await has_restarted_the_service(head)


async def test_the_bus_or_systemd_is_slow(head: Head) -> None:
    head.systemd.next["ListUnitsByPatterns"] = head.systemd.hang  # In the reading that follows a reload.
    head.systemd.reload()
    await wait_for(lambda: not head.systemd.next)
    await head.site.skip(MAX_SILENCE / 6)
    assert await head.problems() == []
    head.systemd.resume()

    head.systemd.delay = 0.05
    async with slowed(head.bus.send_signal):
        await raises_no_alarm(head, [head.writes_records, head.lists_files, head.gives_metrics])
        await head.controls_services()
    assert "Systemd not reachable" not in head.daemon.log
