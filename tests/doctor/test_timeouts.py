"""A timeout shows no cause: what a starved agent reports, answers and logs."""

import socket
from pathlib import Path

import aiohttp
import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.errors import AgentError, Conflict, TimedOut, Unavailable
from agent.base.host.starvation import Starvation, ThreadUsage
from agent.base.text.advice import Worded, head
from agent.cluster.findings import DatabaseFacts, check_database
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.doctor.disk_findings import silent_disk
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import Finding, Level, sort_for_reading, warning
from agent.doctor.timeouts import explain_error, explain_log_line
from agent.heads.eviction import MAINTENANCE_MESSAGE, TWO_HEADS_MESSAGE
from agent.heads.name_findings import name_checks
from agent.peers.event_loop import EventLoop
from agent.peers.http import unreachable_error
from agent.tls.cluster_members import ClusterMembers, Head
from agent.web.router import Route, RouteAccess
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.clinic import Clinic
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines

STARVATION = Starvation(2.9, 3.0, is_paging=False)
(NO_QUORUM,) = check_database(DatabaseFacts("etcd", 0, 45.0))
NO_CONNECTION = unreachable_error(head("head2"), "https://127.0.0.2", aiohttp.ConnectionTimeoutError())
SILENT = warning("links", "head2", NO_CONNECTION.message, "check the firewalls", cause="head-not-answering")
HUNG = silent_disk("file store", Path("/srv"))


@pytest.fixture
def clinic() -> Clinic:
    starved = Clinic(merge=merge_quorum_findings)
    starved.starvation = STARVATION
    return starved


async def examine(clinic: Clinic, result: list[Finding] | DoctorCheckResult) -> list[Finding]:
    await clinic.runs(result)
    return [one for one in sort_for_reading(clinic.doctor.read_last()[0]) if one.level is not Level.OK]


async def test_the_load_comes_first_and_has_the_only_advice(clinic: Clinic) -> None:
    found = await examine(clinic, [SILENT, NO_QUORUM])
    assert [(one.cause, one.level, bool(one.todo)) for one in found] == [
        ("agent-starved", Level.FAILED, True),
        ("no-quorum", Level.FAILED, False),
        ("head-not-answering", Level.WARNING, False),
    ]
    assert "firewall" not in repr(found)
    assert "recover" not in repr(found)


async def test_a_hung_disk_keeps_its_advice(clinic: Clinic) -> None:
    load, disk, _ = await examine(clinic, [HUNG, SILENT])
    assert (load.cause, disk.todo) == ("agent-starved", HUNG.todo)


async def test_load_without_a_timeout_that_counts_is_no_finding(clinic: Clinic) -> None:
    assert await clinic.runs([], []) == []
    assert [one.cause for one in await examine(clinic, [HUNG])] == ["disk-hangs"]
    _, silent = await examine(clinic, [SILENT])
    await clinic.doctor.ignore(silent.id)
    assert [one.ignored for one in await examine(clinic, [SILENT])] == [True]


async def test_the_journal_has_the_load_once_and_later_the_advice_for_what_remains(clinic: Clinic) -> None:
    lines = await clinic.runs([SILENT], [], [NO_QUORUM], [NO_QUORUM])
    clinic.starvation = None
    lines += await clinic.runs(*[[NO_QUORUM]] * 3)
    assert [(line["event"], line["cause"], bool(line.get("todo"))) for line in lines] == [
        ("Finding raised", "agent-starved", True),
        ("Finding raised", "no-quorum", False),
        ("Finding cleared", "agent-starved", False),
        ("Finding changed", "no-quorum", True),
    ]


@pytest.mark.parametrize(
    ("event", "level", "is_timeout"),
    [("Head is down", "warning", True), ("Head is down", "info", False), ("Disk does not answer", "error", False)],
)
def test_a_warning_about_a_timeout_follows_the_load(
    clinic: Clinic, event: str, level: str, *, is_timeout: bool
) -> None:
    line = {"event": event, "level": level, "todo": "act"}
    with log_lines() as before:
        for _ in range(2):
            explain_log_line(clinic.doctor.timeout_causes.note_timeout, line)
    assert [one["cause"] for one in before] == ["agent-starved"] * is_timeout
    assert ("todo" not in line) == is_timeout


@pytest.mark.parametrize(
    ("error", "guess"),
    [
        (NO_CONNECTION, "firewall"),
        (Unavailable(MAINTENANCE_MESSAGE, code="no-quorum"), "recover"),
        (Conflict(TWO_HEADS_MESSAGE, code="two-heads"), "--force"),
    ],
)
def test_an_error_names_the_load_instead_of_a_guess(error: AgentError, guess: str) -> None:
    assert guess in explain_error(lambda: None, "u", error).reason
    explained = explain_error(lambda: STARVATION, "u", error)
    line = {"event": "Periodic work failed", "level": "warning", "code": error.code, "reason": Worded(error.message)}
    explain_log_line(lambda: STARVATION, line)
    assert (type(explained), explained.code) == (type(error), error.code)
    assert "starved of CPU time" in explained.reason
    assert guess not in explained.reason + line["reason"]


def test_an_error_keeps_what_was_observed() -> None:
    refused = unreachable_error(head("head2"), "https://127.0.0.2", ConnectionRefusedError(111, ""))
    assert explain_error(lambda: STARVATION, "u", refused) is refused
    uncertain = TimedOut("the change may have been made")
    assert uncertain.reason in explain_error(lambda: STARVATION, "u", uncertain).reason


@pytest.mark.parametrize(("error", "has_failed"), [(socket.gaierror, True), (TimeoutError, False)])
async def test_only_a_name_whose_lookup_fails_does_not_resolve(
    clinic: Clinic, monkeypatch: pytest.MonkeyPatch, error: type[OSError], *, has_failed: bool
) -> None:
    def fail(*_: object) -> None:
        raise error

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    hosts = ("127.0.0.2", "[::1]", "head2.invalid")
    heads = {host: Head("", addresses=("127.0.0.2",), url=f"https://{host}:52390") for host in hosts}
    (check,) = name_checks(lambda: ClusterMembers("cluster", "own", heads, {}, 1), heads.keys)
    *_, names = await examine(clinic, await check.run())
    assert (names.cause, names.items) == ("name-unresolved", ("head2.invalid",))
    assert ("not resolve" in names.detail) == bool(names.todo) == has_failed


def test_the_event_loop_does_not_wait_for_the_lookup_of_an_address() -> None:
    loop = EventLoop()
    loop.close()
    with pytest.raises(StopIteration, match=r"127\.0\.0\.2"):
        loop.getaddrinfo("127.0.0.2", 80).send(None)


async def test_the_answer_of_a_starved_agent_names_the_load(tmp_path: Path) -> None:
    async def time_out(_: object) -> None:
        raise NO_CONNECTION.copy()

    clock = StillClock()
    route = Route(Endpoint("GET", "/late"), RouteAccess.LOCAL, handler=time_out)
    async with LocalHead(tmp_path, clock=clock).built() as busy:
        busy.agent.api.add_routes([route])
        async with busy.serving([]):
            assert "firewall" in (await busy.answer("GET", "/late", status=503))["reason"]
            clock.move(3)
            busy.usage = ThreadUsage(0.05, 2.9)
            assert STARVATION.describe() in (await busy.answer("GET", "/late", status=503))["reason"]
