"""GET and POST /head/services over HTTP, with the real adapter and a fake systemd on a real bus."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import aiohttp
import msgspec
import pytest

from agent.base.jobs.loops import Loops
from agent.config import Config, ConfigError, LiveConfig, ServicesConfig
from agent.services import routes as services
from agent.services.supervisor import Supervisor
from agent.services.table.units import DISCONNECT_GRACE
from agent.services.wire import Service
from agent.systemd.unit_manager import SystemdUnitManager
from agent.web.request.context import Caller
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec
from tests.support.waiting import wait_for
from tests.support.web.events import events, next_of
from tests.support.web.http import AllowAll, client, served

PATH = "/head/services"
AGENT = "clusterware-head-agent"


@dataclass
class Setting:
    """An HTTP server with the routes of services, a client, and the fake systemd."""

    systemd: FakeSystemd
    bus: PrivateBus
    supervisor: Supervisor
    live: LiveConfig
    clock: StillClock
    session: aiohttp.ClientSession
    faults: list[str]
    """Errors in the agent's configuration on disk."""

    async def settled(self) -> int:
        """Wait until the agent stops calling systemd. Returns the number of calls."""
        asked = -1
        while asked != len(self.systemd.calls):
            asked = len(self.systemd.calls)
            await asyncio.sleep(0.3)
            await self.supervisor.table.wait_until_current(ask_systemd=True)  # A call may still be on its way.
        return asked

    async def table(self) -> dict[str, dict[str, Any]]:
        async with self.session.get(PATH) as answer:
            body = await answer.json()
            assert answer.status == 200, body
        return {row["name"]: row for row in body["data"]}

    async def act(self, status: str, *names: str) -> tuple[int, Any]:
        async with self.session.post(PATH, json={"status": status, "services": list(names)}) as answer:
            return answer.status, await answer.json()

    async def shows(self, name: str, **fields: Any) -> None:
        """Wait until a service has these values."""

        def shown() -> bool:
            row = next((row for row in rows(self.supervisor) if row.name == name), None)
            return row is not None and all(getattr(row, field) == value for field, value in fields.items())

        await wait_for(shown)


def rows(supervisor: Supervisor) -> list[Service]:
    """All services."""
    return msgspec.json.decode(supervisor.table_json, type=list[Service])


@pytest.fixture
async def setting(tmp_path: Path) -> AsyncIterator[Setting]:
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    systemd.install(f"{AGENT}.service", Spec())
    for name in ("clusterware-a", "clusterware-b", "httpd"):
        systemd.install(f"{name}.service", Spec(description=f"Service {name}"))
    live = LiveConfig(Config(services=ServicesConfig(patterns=("clusterware*", "httpd"), timeout=30.0)))
    clock = StillClock()
    faults: list[str] = []

    def check_config() -> None:
        if faults:
            raise ConfigError(faults[0])

    supervisor = Supervisor(DISKS, SystemdUnitManager(DISKS, bus.address), live, Loops(DISKS), clock, check_config)
    running = asyncio.create_task(supervisor.run())
    await supervisor.wait_until_ready()
    async with (
        served(tmp_path / "agent", services.routes(supervisor, None, None)),
        client(tmp_path / "agent") as session,
    ):
        yield Setting(systemd, bus, supervisor, live, clock, session, faults)
    running.cancel()
    await asyncio.wait([running])
    await systemd.close()
    bus.stop()


def results(body: dict[str, Any]) -> dict[str, list[tuple[str, str]]]:
    return {one["name"]: [(a["action"], a["result"]) for a in one["actions"]] for one in body["data"]}


@pytest.mark.parametrize(("proof", "errors"), [("certificate", ["bad password"]), ("address", None)])
async def test_logged_errors_need_more_than_the_address_of_a_head(setting: Setting, monkeypatch, proof, errors) -> None:
    caller = Caller(local=False, address="::1", authenticated_by=proof)
    monkeypatch.setattr(AllowAll, "identify_peer", lambda *_: caller)
    monkeypatch.setattr(setting.supervisor.last_lines, "read_errors", AsyncMock(return_value=("bad password",)))
    async with setting.session.get("/head/service/httpd?errors_since=2026-01-01T00:00:00Z") as answer:
        assert (await answer.json())["data"].get("errors") == errors


async def test_all_fields_of_a_stopped_service(setting: Setting) -> None:
    table = await setting.table()
    assert table["clusterware-a"] == {
        "name": "clusterware-a",
        "status": "down",
        "unit": "clusterware-a.service",
        "description": "Service clusterware-a",
        "load_state": "loaded",
        "active_state": "inactive",
        "sub_state": "dead",
        "enabled": "disabled",
        "since": None,
        "pid": None,
        "restarts": 0,
        "result": "success",
        "type": "",
        "starting": False,
        "should_run": False,
        "state": "stopped",
        "reason": "stopped; not enabled",
        "level": "ok",
        "command": None,
        "expected": False,
        "possible_actions": ["start"],
        "reason_steps": [],
        "command_steps": [],
    }


async def test_the_list_needs_no_call_to_systemd(setting: Setting) -> None:
    asked = await setting.settled()
    for _ in range(20):
        await setting.table()
    assert len(setting.systemd.calls) < asked + 20  # it may still look at a unit that was just loaded


@pytest.mark.parametrize("view", ["list", "details", "events"])
async def test_a_script_started_a_new_service_and_the_agent_did_not_show_it(setting: Setting, view: str) -> None:
    """After a daemon-reload the agent reads all units again. A request in that time waits for the result."""
    reading = asyncio.Event()
    setting.systemd.next["ListUnitFilesByPatterns"] = reading.set
    setting.systemd.delay = 0.02  # The read makes more calls in a row than a request, so it ends later.
    setting.systemd.install("clusterware-new.service", Spec())
    setting.systemd.reload()
    await setting.systemd.ended(setting.systemd.start("clusterware-new.service"))
    await reading.wait()

    if view == "list":
        shown = list((await setting.table()).values())
    elif view == "details":
        async with setting.session.get("/head/service/clusterware-new") as answer:
            shown = [(await answer.json())["data"]["service"]]
    else:
        async with setting.session.get(f"{PATH}/events") as answer:
            shown = (await next_of(events(answer))).data

    assert [row["status"] for row in shown if row["name"] == "clusterware-new"] == ["up"]


async def test_an_action_says_whether_it_changed_something(setting: Setting) -> None:
    setting.systemd.install("clusterware-w@.service", Spec())
    setting.systemd.reload()
    steps = [("stop,disable", False), ("enable,start", True), ("enable,start", False), ("restart", True)]
    for words, changed in [*steps, ("stop,disable", True), ("stop,disable", False)]:
        _, body = await setting.act(words, "httpd", "clusterware-w@1")
        seen = {one["changed"] for service in body["data"] for one in (service, *service["actions"])}
        assert seen == {changed}, body


async def test_a_pattern_says_what_it_left_out(setting: Setting) -> None:
    await setting.act("start", "clusterware-a")
    status, body = await setting.act("restart", "clusterware-*")
    assert status == 200
    assert [(one["name"], one["status"], one["left_out"], one["changed"]) for one in body["data"]] == [
        ("clusterware-a", "up", False, True),
        ("clusterware-b", "down", True, False),
        (AGENT, "down", True, False),
    ]
    assert body["data"][1]["actions"][0]["detail"] == "it is stopped"


async def test_all_routes_read_names_alike(setting: Setting) -> None:
    async def ask(name: str) -> list[Any]:
        requests = (
            setting.session.get(f"/head/service/{name}"),
            setting.session.post(PATH, json={"status": "stop", "services": [name]}),
            setting.session.post(f"{PATH}/pause", json={"duration": "1h", "services": [name]}),
            setting.session.post(f"{PATH}/resume", json={"services": [name]}),
        )
        return [await (await request).json() for request in requests]

    for name in ("httpd", "httpd.service", "ht*"):
        shown, stopped, paused, resumed = (body["data"] for body in await ask(name))
        assert (shown["service"]["name"], stopped[0]["name"], list(paused), resumed) == (
            "httpd",
            "httpd",
            ["httpd"],
            {},
        )
    assert all(body["reason"].endswith("no service htpd. Did you mean httpd?") for body in await ask("htpd"))


async def test_a_failed_action_skips_the_following_ones(setting: Setting) -> None:
    setting.systemd.install("clusterware-fixed.service", Spec(install=False))
    setting.systemd.reload()
    await setting.shows("clusterware-fixed")
    status, body = await setting.act("enable,start,stop", "clusterware-fixed", "clusterware-a")
    assert (status, body["success"], body["code"]) == (502, False, "failed")
    assert results(body)["clusterware-fixed"] == [("enable", "unsupported"), ("start", "skipped"), ("stop", "skipped")]
    assert results(body)["clusterware-a"] == [("enable", "done"), ("start", "done"), ("stop", "done")]
    details = [action["detail"] for action in body["data"][0]["actions"]]
    assert "[Install]" in details[0]
    assert details[1] == details[2] == "because enable was not done"


async def test_an_unloaded_instance_can_be_enabled_and_started(setting: Setting) -> None:
    setting.systemd.install("clusterware-w@.service", Spec())
    setting.systemd.reload()
    for words in ("stop,disable", "stop,enable,start,disable"):
        await setting.systemd.ended(setting.systemd.start("clusterware-w@1.service"))
        await setting.shows("clusterware-w@1", status="up")
        status, body = await setting.act(words, "clusterware-w@1")
        assert (status, results(body)["clusterware-w@1"]) == (200, [(word, "done") for word in words.split(",")])


async def test_a_reload_can_be_unsupported(setting: Setting) -> None:
    await setting.act("start", "httpd")
    status, body = await setting.act("reload", "httpd")
    assert (status, results(body)) == (502, {"httpd": [("reload", "unsupported")]})


async def test_a_slow_stop_is_a_timeout_and_continues(setting: Setting) -> None:
    setting.systemd.install("clusterware-deaf.service", Spec(Behaviour.STUBBORN))
    setting.systemd.reload()
    await setting.shows("clusterware-deaf")
    await setting.act("start", "clusterware-deaf")
    setting.live.config = Config(services=ServicesConfig(patterns=("clusterware*", "httpd"), timeout=0.3))
    status, body = await setting.act("stop,start", "clusterware-deaf")
    assert (status, body["code"]) == (504, "timeout")
    assert results(body) == {"clusterware-deaf": [("stop", "timeout"), ("start", "skipped")]}
    setting.systemd.may_finish_stop.set()
    await setting.shows("clusterware-deaf", active_state="failed", result="timeout")


async def test_a_refusal_by_polkit_is_explained(setting: Setting) -> None:
    setting.systemd.denied = {("StartUnit", "httpd.service")}
    status, body = await setting.act("start", "httpd", "clusterware-a")
    assert status == 502
    assert results(body) == {"httpd": [("start", "failed")], "clusterware-a": [("start", "done")]}
    assert "this agent may not start httpd.service: run `cw-headctl config apply`" in str(body["data"][0]["actions"])


async def test_a_masked_service_is_neither_started_nor_enabled(setting: Setting) -> None:
    setting.systemd.mask("httpd.service")
    setting.systemd.reload()
    await setting.shows("httpd", load_state="masked", enabled="masked")
    for word in ("start", "enable"):
        status, body = await setting.act(word, "httpd")
        assert (status, results(body)) == (502, {"httpd": [(word, "failed")]})
        assert "masked" in body["data"][0]["actions"][0]["detail"]


async def test_requests_for_the_same_service_run_one_by_one(setting: Setting) -> None:
    setting.systemd.install("clusterware-slow.service", Spec(Behaviour.SLOW))
    setting.systemd.reload()
    await setting.shows("clusterware-slow")
    orders = [("clusterware-slow", "httpd"), ("httpd", "clusterware-slow")] * 3
    asking = asyncio.gather(*(setting.act("restart", *names) for names in orders))
    await setting.shows("clusterware-slow", active_state="activating")
    await setting.settled()
    setting.systemd.may_finish_start.set()
    assert [status for status, _ in await asking] == [200] * 6
    assert setting.systemd.calls.count("RestartUnit") == 12


async def test_actions_continue_when_the_client_disconnects(setting: Setting) -> None:
    setting.systemd.install("clusterware-slow.service", Spec(Behaviour.SLOW))
    setting.systemd.reload()
    await setting.shows("clusterware-slow")
    asking = asyncio.create_task(setting.act("start,enable", "clusterware-slow"))
    await setting.shows("clusterware-slow", active_state="activating")
    asking.cancel()
    await setting.settled()
    setting.systemd.may_finish_start.set()
    await setting.shows("clusterware-slow", active_state="active", enabled="enabled")


async def test_all_listed_services_can_be_started(setting: Setting) -> None:
    setting.faults.append("a start of the agent reads no configuration")
    names = list(await setting.table())
    status, body = await setting.act("start", *names)
    assert (status, results(body)) == (200, {name: [("start", "done")] for name in names})
    assert [one["name"] for one in body["data"] if not one["changed"]] == [AGENT]
    await setting.settled()
    assert setting.systemd.calls.count("StartUnit") == len(names) - 1


@pytest.mark.release
async def test_all_listed_services_can_be_enabled_and_started(setting):
    etcd = f"{AGENT}-etcd"
    setting.systemd.install(f"{AGENT}.service", Spec(), state="enabled")
    setting.systemd.install(f"{etcd}.service", Spec(install=False))
    setting.systemd.reload()
    await setting.shows(AGENT, enabled="enabled")
    await setting.shows(etcd, enabled="static")
    setting.faults.append("only a job of the agent's unit reads the configuration")

    status, body = await setting.act("enable", AGENT, etcd)
    assert (status, [one["changed"] for one in body["data"]]) == (200, [False, False])
    await setting.settled()
    assert "StartUnit" not in setting.systemd.calls

    names = list(await setting.table())
    status, body = await setting.act("enable,start", *names)
    assert (status, results(body)) == (200, {name: [("enable", "done"), ("start", "done")] for name in names})
    assert (await setting.act("disable", AGENT))[0] == 422
    assert results((await setting.act("disable", etcd))[1]) == {etcd: [("disable", "unsupported")]}


async def test_the_agent_answers_before_it_restarts_itself(setting: Setting) -> None:
    status, body = await setting.act("restart", AGENT)
    assert (status, results(body)) == (200, {AGENT: [("restart", "done")]})
    assert "after this answer" in body["data"][0]["actions"][0]["detail"]
    await setting.shows(AGENT, status="up")


@pytest.mark.parametrize("action", ["restart", "reload"])
async def test_a_wrong_configuration_prevents_a_restart_of_the_agent(setting: Setting, action: str) -> None:
    setting.faults.append("/etc/x.ini: line 5: a secret")
    await setting.settled()
    before = len(setting.systemd.calls)
    status, body = await setting.act(action, "httpd", AGENT)
    assert (status, body["code"]) == (409, "configuration")
    assert "Nothing was done" in body["reason"]
    assert "--check-config" in body["reason"]
    assert "/etc/x.ini" not in body["reason"]
    assert len(setting.systemd.calls) == before
    assert (await setting.act("start", "httpd"))[0] == 200


async def test_the_agent_says_that_it_restarts_after_a_service_that_a_condition_skips(setting: Setting) -> None:
    setting.systemd.unmet_conditions = {"httpd.service"}
    status, body = await setting.act("restart", "httpd", AGENT)
    assert (status, results(body)) == (200, {"httpd": [("restart", "skipped")], AGENT: [("restart", "done")]})
    await setting.shows(AGENT, status="up")


async def test_the_agent_does_not_restart_after_a_failed_action(setting: Setting) -> None:
    setting.systemd.denied = {("RestartUnit", "httpd.service")}
    status, body = await setting.act("restart", "httpd", AGENT)
    assert (status, results(body)) == (502, {"httpd": [("restart", "failed")], AGENT: [("restart", "skipped")]})
    assert "RestartUnit" in setting.systemd.calls
    assert (await setting.table())[AGENT]["status"] == "down"


async def test_a_lost_connection_is_an_error_after_a_grace_period(setting: Setting) -> None:
    with log_lines() as lines:
        await setting.systemd.disconnect()
        setting.bus.stop()
        await wait_for(lambda: [line for line in lines if line["event"] == "Systemd not reachable"])
    await setting.table()
    setting.clock.move(DISCONNECT_GRACE + 0.1)
    for asked in (
        setting.session.get(PATH),
        setting.session.post(PATH, json={"status": "stop", "services": ["httpd"]}),
    ):
        async with asked as answer:
            body = await answer.json()
        assert (answer.status, body["code"]) == (503, "systemd-away")
    setting.bus.start()
    await setting.systemd.connect()
    await wait_for(lambda: setting.supervisor.problem is None)
    assert (await setting.act("start", "httpd"))[0] == 200


async def test_other_patterns_take_effect_at_once(setting: Setting) -> None:
    setting.live.config = Config(services=ServicesConfig(patterns=("httpd",)))
    setting.supervisor.apply_config()
    await wait_for(lambda: rows(setting.supervisor)[0].name == "httpd")
    assert list(await setting.table()) == ["httpd"]


async def test_a_refused_start_is_not_advised_again(setting: Setting) -> None:
    setting.systemd.switch("httpd.service", "enabled")
    await setting.shows("httpd", command="cw-headctl services start httpd")
    await setting.settled()
    setting.systemd.denied.add(("StartUnit", "httpd.service"))

    _, body = await setting.act("start", "httpd")

    assert body["data"][0]["command"] == "cw-headctl config apply"
    setting.systemd.reload()
    await setting.shows("httpd", command="cw-headctl services start httpd")
