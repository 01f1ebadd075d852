"""Failures while the agent runs: kill -9, full disks, and a stopped bus or journal."""

import contextlib
import http.client
import threading
from collections.abc import Callable

import pytest

from tests.files.disk.killing import kill_at_first_removal
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads import Head, Heads
from tests.support.heads.head import SOCKET, UNIT, wait_for
from tests.support.machine.file_trees import fill

pytestmark = pytest.mark.release

FILES = 3000


def _write_store(head: Head, count: int, size: int = 10) -> set[str]:
    names = {f"{number:05d}.img" for number in range(count)}
    for name in names:
        (head.path(head.store) / name).write_bytes(b"x" * size)
    head.run("chmod", "-R", "g+r", head.store)
    return names


def _refer(head: Head, filename: str) -> None:
    answer = head.api("POST", "/images", {"name": "kept", "content": {"filename": filename}})
    assert answer.status == 201, answer.body


def _in_store(head: Head) -> set[str]:
    store = head.path(head.store)
    return {str(path.relative_to(store)) for path in (*store.glob("*.img"), *store.glob("late/*.img"))}


def _in_trash(head: Head) -> set[str]:
    return {file["filename"] for file in head.api("GET", "/head/files/trash").data}


def _pid(head: Head) -> str:
    return head.show(UNIT, "MainPID")


def test_a_removal_that_is_killed_loses_nothing_and_the_next_one_ends_it(fresh: Callable[[], Head]) -> None:
    one = fresh()
    one.start_agent(OWN_STORE)
    _write_store(one, FILES)
    one.run("sh", "-ec", f"cd {one.store}; mkdir -m 2775 late; mv 02*.img late")
    names = _in_store(one)
    _refer(one, "00000.img")
    wait_for(lambda: len(one.api("GET", "/head/files/unused").data) == FILES - 1, "the files to be old enough")
    pid = _pid(one)

    with kill_at_first_removal(one.processes()[0], one.path(f"{one.store}/late")), pytest.raises(ConnectionError):
        one.api("DELETE", "/head/files/unused?force=1")
    left = _in_store(one)
    wait_for(lambda: _pid(one) not in (pid, "0"), "another process")

    assert "00000.img" in left
    assert 1 < len(left) < FILES, "it was not killed in the middle"
    assert left | _in_trash(one) == names
    assert left & _in_trash(one) == set()
    assert one.api("DELETE", "/head/files/unused?force=1").status == 200
    assert _in_store(one) == {"00000.img"}


def test_a_full_store_can_be_cleared(fresh: Callable[..., Head]) -> None:
    one = fresh(store_size="4M")
    one.start_agent(OWN_STORE)
    _write_store(one, 4, 4096)
    _refer(one, "00000.img")
    one.run("sh", "-c", f"cat /dev/zero > {one.store}/filler; chmod g+r {one.store}/filler", check=False)
    wait_for(lambda: len(one.api("GET", "/head/files/unused").data) == 4, "the files to be old enough")

    removed = one.api("DELETE", "/head/files/unused?force=1")

    assert removed.status == 200, removed.body
    assert "filler" in {file["filename"] for file in removed.data}
    assert one.api("DELETE", "/head/files/trash").status == 200
    one.write(f"{one.store}/fresh", "there is room again")


def test_without_a_bus_the_agent_answers_what_it_can_and_recovers(fresh: Callable[[], Head]) -> None:
    one = fresh()
    one.start_agent()
    pid = _pid(one)
    one.systemctl("stop", "dbus.service", "dbus.socket")

    wait_for(lambda: one.api("GET", "/readyz").status == 503, "readyz to tell")
    assert one.api("GET", "/healthz").status == 200
    assert one.api("GET", "/heads").status == 200
    assert one.api("POST", "/head/services", {"status": "restart", "services": ["clusterware-head-agent"]}).status < 504

    one.systemctl("start", "dbus.socket", "dbus.service")
    wait_for(lambda: one.api("GET", "/readyz").status == 200, "readyz to be well again")
    assert one.api("GET", "/head/services").status == 200
    assert _pid(one) == pid


def test_a_first_start_on_a_full_disk_ends_well_once_there_is_room(fresh: Callable[..., Head]) -> None:
    one = fresh(state_size="1M")
    filler = "/var/lib/clusterware-head-agent/filler"
    one.run("sh", "-c", f"cat /dev/zero > {filler}; chown clusterware-agent: {filler}", check=False)
    one.start_agent()
    assert one.api("GET", "/head/services").status == 200
    assert one.api("GET", "/head/peerurl").status == 503

    one.run("rm", filler)

    wait_for(lambda: one.path(SOCKET).exists() and one.api("GET", "/readyz").status == 200, "readyz to be well", 60)
    assert one.api("GET", "/head/peerurl").data["ca_pem"]
    assert one.run("curl", "-sk", "https://localhost:52390/healthz").stdout
    assert one.show(UNIT, "NRestarts") == "1"


def test_a_journal_that_is_stuck_does_not_stall_the_agent(fresh: Callable[[], Head]) -> None:
    one = fresh()
    one.start_agent()
    one.systemctl("kill", "--signal=STOP", "systemd-journald.service")

    for number in range(1200):
        assert one.api("POST", "/repos", {"name": f"repo{number}"}, timeout=5).status == 201

    one.systemctl("kill", "--signal=CONT", "systemd-journald.service")
    wait_for(lambda: one.journal().count("created the repository") == 1200, "the lines that were held back")


def test_without_a_journal_the_agent_goes_on(fresh: Callable[[], Head]) -> None:
    one = fresh()
    one.start_agent()
    units = ("systemd-journald.service", "systemd-journald.socket", "systemd-journald-dev-log.socket")
    one.systemctl("stop", *units)

    for number in range(20):
        assert one.api("POST", "/images", {"name": f"image{number}"}).status == 201

    one.systemctl("start", *units[1:], units[0])
    assert one.api("POST", "/images", {"name": "last"}).status == 201
    wait_for(lambda: "created the image" in one.journal(), "the journal to be written again")


@pytest.mark.parametrize("moment", range(3))
def test_a_clean_that_is_killed_leaves_a_sound_database(fresh: Callable[[], Head], moment: int) -> None:
    one = fresh()
    one.start_agent()
    for number in range(30):
        one.api("POST", "/images", {"name": f"image{number}"})
    pid = _pid(one)

    def clean() -> None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            one.api("POST", "/database/clean")

    cleaning = threading.Thread(target=clean)
    cleaning.start()
    backups = "/var/lib/clusterware-head-agent/backups"
    wait_for(lambda: moment == 0 or one.path(backups).exists() or not cleaning.is_alive(), "the clean to begin")
    one.systemctl("kill", "--signal=KILL", UNIT)
    cleaning.join()
    wait_for(lambda: _pid(one) not in (pid, "0"), "another process")

    wait_for(lambda: one.api("GET", "/readyz").status == 200, "the agent to be ready")
    assert len(one.api("GET", "/images").data) == 30
    assert one.api("POST", "/database/clean").status == 200


def test_a_full_xfs_with_the_database_can_be_cleared_after_a_restart(heads: Heads) -> None:
    one = heads.boot("full-xfs", store_disk="xfs", store_size="320M")
    try:
        one.configure()
        one.run("mkdir", f"{one.store}/.state")
        one.run("mount", "--bind", f"{one.store}/.state", "/var/lib/clusterware-head-agent")
        one.start_agent(OWN_STORE)
        _write_store(one, 2, 8 * 2**20)
        _refer(one, "00000.img")
        wait_for(lambda: one.api("GET", "/head/files/unused").data, "the files to be old enough")
        one.stop_agent()
        fill(one.path(one.store), ".ballast")
        one.systemctl("start", UNIT)

        one.run("cw-headctl", "files", "rm", "--yes", "--force")
        one.run("cw-headctl", "files", "empty-trash", "--yes")

        assert (_in_store(one), _in_trash(one)) == ({"00000.img"}, set())
        wait_for(lambda: one.api("POST", "/images", {"name": "next"}).status == 201, "a change to succeed")
    finally:
        heads.shut_down(one)
