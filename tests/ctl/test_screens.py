"""The screens of a cluster at 80 columns: names, the leader, the grid of services, and commands to copy."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from agent.base.text import advice
from agent.base.text.advice import Message, Text
from agent.base.text.head_names import name_heads
from agent.ctl.display.errors import ExitStatus
from agent.doctor.finding import Finding, failed, ok
from agent.doctor.wire import DatabaseMember, HeadLine, MembersLine
from agent.tokens.wire import TokenRecord
from tests.support.ctl import scripted_agent
from tests.support.ctl.running import (
    ONE,
    ROOT,
    THREE,
    THREE_HEADS,
    TWO,
    ctl,
    doctor_report,
    files,
    head,
    heads_answer,
    service,
)
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, refused, scripted
from tests.support.ctl.terminal import at_terminal, on_screen

pytestmark = pytest.mark.release

REPAIR = advice.command("/opt/site/bin/repair", "--store", f"/srv/a. b, c/{'x' * 70}", "--now")
FINE = ok("disk", "file store", "10 % used")
DOWN = failed(
    "heads", THREE, "it is down", Message(t"remove it with `{advice.ctl('heads', 'evict', THREE)}`"), cause="head-down"
)


def state(name: str, word: str = "ready", level: str = "ok") -> dict[str, Any]:
    return service(name) | {"state": word, "level": level, "reason": ""}


def cluster(*findings: Finding, heads: dict[str, Any] = THREE_HEADS, broken: str = "", silent: str = "") -> Answers:
    """Head ONE, whose second head leads. On the head `broken` a service has failed, and `silent` does not answer."""

    def report(request: Request) -> Envelope:
        members = MembersLine(
            3, 3, tuple(DatabaseMember(uid, voter=True, leader=uid == TWO, answers=True) for uid in list(heads)[:3])
        )
        names = name_heads(heads)
        lines = tuple(
            HeadLine(uid, one["description"], one["state"], 2, 2, "0.3.0", names[uid]) for uid, one in heads.items()
        )
        return scripted_agent.ok(
            doctor_report(
                FINE, *findings, uid=request.head or ONE, description="", version="0.3.0", heads=lines, members=members
            )
        )

    def services(request: Request) -> Envelope:
        if request.head == silent:
            return refused(502, "it cannot be reached", "unreachable")
        dns = ("failed", "failed") if request.head == broken else ()
        return scripted_agent.ok([state("clusterware-head-agent-etcd"), state("dnsmasq", *dns)])

    return {"GET /heads": heads_answer(heads), "GET /head/doctor": report, "GET /head/services": services}


def words(lines: list[str]) -> list[str]:
    return [" ".join(line.split()) for line in lines]


def test_heads_have_names_and_the_leader_is_marked(tmp_path: Path) -> None:
    with scripted(tmp_path, cluster()) as agent:
        screen, pipe = on_screen(agent.socket, "heads"), ctl(agent.socket, "heads").stdout.splitlines()
    assert [line.split()[0] for line in screen] == ["NAME", "rack-a", "rack-b", "rack-c"]
    assert [line.split()[0] for line in screen if " leader " in line] == ["rack-b"]
    assert words(pipe)[:2] == [
        "UID STATE DESCRIPTION HEARD BY LAST SEEN SINCE URL",
        f"{ONE} up rack-a - 2026-11-24T00:00:00.000Z 2026-11-24T00:00:00.000Z https://rack-a.site:52390",
    ]


def test_a_finding_names_its_head_and_has_its_command_on_one_line(tmp_path: Path) -> None:
    heads = {**THREE_HEADS, THREE: head(THREE, "rack c")}
    with scripted(tmp_path, cluster(DOWN, heads=heads)) as agent:
        screen, pipe = words(on_screen(agent.socket, "status")), ctl(agent.socket, "status").stdout
    assert {"failed heads, rack c: it is down", "cw-headctl heads evict 'rack c'"} <= {*screen}
    assert screen[-1] == "cw-headctl heads evict 'rack c'", "what to do stays in sight"
    assert THREE not in "".join(screen)
    assert "heads, rack c: it is down" in pipe


@pytest.mark.parametrize("todo", [Message(t"use {REPAIR}, then wait"), Message(t"`{REPAIR}`"), "correct it"])
def test_the_command_of_a_finding_is_never_wrapped(tmp_path: Path, todo: Text) -> None:
    finding = failed("files", "store", "it is odd", todo, cause="odd", command=REPAIR)
    with scripted(tmp_path, cluster(finding)) as agent:
        assert str(REPAIR) in on_screen(agent.socket, "status")


@pytest.mark.parametrize("option", [("--head", "rack-b"), ("--all-heads",)])
def test_advice_of_another_head_acts_on_that_head(tmp_path: Path, option: tuple[str, ...]) -> None:
    todo = Message(
        t"see `{advice.command('journalctl', '-u', 'dnsmasq')}`, then `{advice.ctl('services', 'start', 'dnsmasq')}`"
    )
    with scripted(tmp_path, cluster(failed("services", "dnsmasq", "it has failed", todo, cause="failed"))) as agent:
        screen = words(on_screen(agent.socket, *option, "status"))
    assert "cw-headctl --head rack-b services start dnsmasq" in screen
    assert screen[screen.index("-> see (on rack-b):") + 1] == "journalctl -u dnsmasq"
    assert ("cw-headctl services start dnsmasq" in screen) is (option == ("--all-heads",))


@pytest.mark.parametrize(("name", "shown"), [("head2", "head2 is odd"), ("rack-b", "head rack-b is odd")])
def test_an_error_names_the_head(tmp_path: Path, name: str, shown: str) -> None:
    answers = {
        **cluster(heads={TWO: head(TWO, name)}),
        "GET /head/files/trash": refused(500, Message(t"{advice.head(TWO, 'head ')} is odd")),
    }
    with scripted(tmp_path, answers) as agent:
        assert on_screen(agent.socket, "files", "trash") == [f"cw-headctl: cannot list the trash: {shown}"]


@pytest.mark.parametrize("options", [(), ("--all-heads",)])
def test_the_sentences_of_status_name_heads_in_a_pipe_too(tmp_path: Path, options: tuple[str, ...]) -> None:
    with scripted(tmp_path, cluster(DOWN, broken=TWO)) as agent:
        text = ctl(agent.socket, *options, "status").stdout
    assert "heads, rack-c: it is down" in text
    assert f"`cw-headctl heads evict {THREE}`" in text
    if not options:
        assert TWO in text  # The column.
        assert "A service on rack-b needs attention. To see why: cw-headctl --head rack-b status" in text


def test_status_shows_the_services_of_all_heads(tmp_path: Path) -> None:
    with scripted(tmp_path, cluster(broken=TWO, silent=THREE)) as agent:
        screen = on_screen(agent.socket, "status")
    assert screen[-8:] == [
        "SERVICE                      rack-a  rack-b  rack-c",
        "clusterware-head-agent-etcd  ready   ready   unknown",
        "dnsmasq                      ready   failed  unknown",
        "Could not ask rack-c for the services.",
        "A service on rack-b needs attention. To see why:",
        "  cw-headctl --head rack-b status",
        "",
        "This head is well, but a service on another one is not.",
    ]
    assert "Everything is well." not in screen


def test_status_does_not_call_unknown_services_well(tmp_path: Path) -> None:
    with scripted(tmp_path, cluster(silent=THREE)) as agent:
        screen = on_screen(agent.socket, "status")
    assert screen[-1] == "This head is well, but the services of some heads are not known."


@pytest.mark.parametrize(
    ("answers", "verdict"),
    [
        (cluster(), "Everything is well."),
        (cluster(broken=TWO), "This head is well, but a service on another one is not."),
        (cluster(silent=TWO), "This head is well, but the services of some heads are not known."),
        (
            {**cluster(), "GET /head/services": lambda _: scripted_agent.ok([state("dnsmasq", "unchecked")])},
            "Nothing to act on, but not yet known to be ready: dnsmasq.",
        ),
    ],
)
def test_a_pipe_gets_the_verdict_of_a_terminal(tmp_path: Path, answers: Answers, verdict: str) -> None:
    with scripted(tmp_path, answers) as agent:
        screen = on_screen(agent.socket, "status")
        pipe = ctl(agent.socket, "status")
    assert screen[-1] == verdict
    assert verdict in pipe.stdout.splitlines()
    assert pipe.stdout.count("Everything is well.") == (verdict == "Everything is well.")


def test_the_grid_of_fifteen_heads_fits(tmp_path: Path) -> None:
    uids = [ONE, TWO, THREE, *(f"{number:032}" for number in range(12))]
    heads = {uid: head(uid, f"cluster-head-{number:02}.example.org") for number, uid in enumerate(uids)}
    with scripted(tmp_path, cluster(heads=heads, broken=TWO, silent=THREE)) as agent:
        screen = on_screen(agent.socket, "status")
    assert max(map(len, screen)) <= 80
    assert {"dnsmasq + X ?" + " +" * 12, "+ ready, X needs attention, ? unknown"} <= {*words(screen)}
    assert "B=cluster-head-01" in " ".join(screen).split()


def test_the_name_of_a_file_is_not_taken_for_a_command(tmp_path: Path) -> None:
    name = f"notes. Run: rm -r {TWO} {'long ' * 12}.txt"
    kept = [{"filename": name, "reason": "it is open", "command": None}]
    with scripted(tmp_path, {**cluster(), "GET /head/files/unused": files([], kept)}) as agent:
        assert on_screen(agent.socket, "files") == ["No file is unused.", f"Kept {name}:", "  it is open"]


def test_a_terminal_without_utf_8_gets_an_aligned_table(tmp_path: Path) -> None:
    answers = {"GET /tokens": scripted_agent.ok({"a": TokenRecord("日本", ("x",), ONE, "-")})}
    with scripted(tmp_path, answers) as agent:
        titles, row = on_screen(agent.socket, "token", "ls", encoding="ascii")
    assert (row.index("??"), row.index("x")) == (titles.index("SUBJECT"), titles.index("PERMISSIONS"))


def test_columns_in_the_environment_sets_the_width(tmp_path: Path) -> None:
    with (
        scripted(tmp_path, cluster(DOWN)) as agent,
        at_terminal(agent.socket, "heads", environment={"COLUMNS": "60", "NO_COLOR": "1"}) as session,
    ):
        session.wait()
    assert max(map(len, session.output.splitlines())) <= 60


def test_a_pipe_does_not_load_rich(tmp_path: Path) -> None:
    with scripted(tmp_path, cluster(DOWN)) as agent:
        command = [sys.executable, "-X", "importtime", "-m", "agent.ctl", "--socket", str(agent.socket), "status"]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "agent.ctl.display.output" in imported
    assert "rich" not in imported


def test_the_doctor_works_at_a_terminal_although_rich_is_broken(tmp_path: Path) -> None:
    (tmp_path / "rich.py").write_text("not Python at all")
    environment = {"PYTHONPATH": os.fspath(tmp_path)}
    with (
        scripted(tmp_path, cluster(DOWN)) as agent,
        at_terminal(agent.socket, "--head", TWO, "doctor", environment=environment) as session,
    ):
        assert session.wait() == ExitStatus.DEGRADED
    assert f"heads, {THREE}: it is down" in session.output
