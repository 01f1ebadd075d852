"""What `status` says about a disk that the sandbox holds."""

from pathlib import Path

import pytest

from agent.app.mount_findings import HeldDirectory, check_held_directories, examine_mounts, share_mount_advice
from agent.base.disks.disks import Disks
from agent.base.disks.mounts import HeadChange, HeldMount
from agent.base.errors import Unavailable
from agent.doctor.finding import THIS_HEAD, failed
from tests.support.fakes.mount_table import HELD, NEW_DISK, SAME_DISK, STORE, change_mounts, mount


@pytest.mark.parametrize(
    ("now", "is_mounted", "expected"),
    [
        (HELD, True, []),
        (HELD, False, [("warning", "disk-unmounted")]),
        (SAME_DISK, True, []),
        (SAME_DISK + mount(5, 4, "7:0", f"{STORE}/iso"), True, [("warning", "mount-hidden")]),
        (NEW_DISK, True, [("failed", "disk-replaced")]),
    ],
    ids=["untouched", "unmounted", "same disk", "hidden mount", "new disk"],
)
async def test_the_store_and_the_boot_directory_are_examined(
    tmp_path: Path, now: str, expected: list[tuple[str, str]], *, is_mounted: bool
) -> None:
    async def is_active(unit: str) -> bool:
        assert unit == "data.mount"
        return is_mounted

    change_mounts(tmp_path, HELD, now)
    result = await examine_mounts(Disks(tmp_path, Path(STORE), Path(STORE)), is_active, tmp_path)
    assert result.is_complete
    for name in ("file store", "boot directory"):
        assert [(one.level, one.cause) for one in result.findings if one.subject == name] == expected


async def test_a_silent_systemd_is_no_unmount(tmp_path: Path) -> None:
    async def is_active(unit: str) -> bool:
        raise Unavailable(f"cannot examine {unit}")

    change_mounts(tmp_path, HELD, HELD)
    result = await examine_mounts(Disks(tmp_path, Path(STORE)), is_active, tmp_path)
    assert (result.findings, result.is_complete) == ([], False)


@pytest.mark.parametrize("change", [HeadChange.NOTHING, HeadChange.OTHER_DISK])
@pytest.mark.parametrize(("state_point", "advises_restart"), [("/data", False), ("/state", True)])
def test_no_restart_is_advised_on_the_disk_of_the_records(
    change: HeadChange, state_point: str, *, advises_restart: bool
) -> None:
    state = HeldDirectory("state directory", HeldMount(Path(state_point), change), is_state=True)
    of_state, of_store = check_held_directories([state, HeldDirectory("file store", HeldMount(Path("/data"), change))])
    assert "clusterware-head-agent-etcd" in str(of_state.todo)
    assert ("systemctl restart" in str(of_store.todo)) == advises_restart


@pytest.mark.parametrize("change", [HeadChange.NOTHING, HeadChange.SAME_DISK])
def test_a_failed_file_system_needs_a_stop(change: HeadChange) -> None:
    held = HeldDirectory("file store", HeldMount(Path("/data"), change), "Input/output error")
    (finding,) = check_held_directories([held])
    assert (finding.level, finding.cause) == ("failed", "disk-held")
    assert "systemctl stop" in str(finding.todo)


@pytest.mark.parametrize(("change", "is_shared"), [(HeadChange.OTHER_DISK, True), (HeadChange.NOTHING, False)])
def test_a_failure_that_follows_from_the_mount_gets_its_advice(change: HeadChange, *, is_shared: bool) -> None:
    (cause,) = check_held_directories([HeldDirectory("file store", HeldMount(Path("/data"), change))])
    others = [failed(check, THIS_HEAD, "broken", "own", cause="unavailable") for check in ("files", "boot directory")]
    _, of_store, of_boot = share_mount_advice([cause, *others])
    assert (of_store.todo, of_boot.todo) == (cause.todo if is_shared else "own", "own")
