"""Stored state that ends with time or with a reboot. It is read at the time and in the boot of its recording."""

import json
import shutil
from datetime import UTC, datetime

import pytest

from agent.base.state_file import JsonStateFile
from agent.config import Config, LiveConfig
from agent.files.references.texts import memory
from agent.heartbeat import losses
from agent.heartbeat.failure_detector import FailureDetector
from agent.records.backup_directory import BackupDirectory
from agent.services import saved_state
from agent.services.restart.propagated_stops import PropagatedStops
from agent.systemd.units import Unit
from agent.tls.cluster_members import ClusterMembers, Head
from tests.releases.incidents import BOUND_SERVICE, CRASHES, FAILED_PART, GROUP, STOPPED_SERVICE
from tests.releases.state import (
    RELEASES,
    SECRET_WORD,
    WITH_AUTO_BACKUP,
    WITH_INCIDENTS,
    WITH_OUTAGE,
    WITH_SECRET,
    archive_id,
    expected,
    unpack_state,
)
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS

LOST_HEADS = sorted(RELEASES.glob("*/state/lost-heads.json"))
WITH_DOWNTIMES = [saved for saved in LOST_HEADS if "downtimes" in json.loads(saved.read_text())]


@pytest.fixture(params=WITH_INCIDENTS, ids=archive_id)
def archive(request):
    return request.param


@pytest.fixture
def clock(archive):
    clock = StillClock()
    clock.set_back((clock.now() - datetime.fromisoformat(expected(archive)["recorded_at"])).total_seconds())
    return clock


def test_the_release_that_introduced_this_state_has_recorded_it():
    assert {"c15d7057-single", "c15d7057-etcd"} <= set(map(archive_id, WITH_INCIDENTS))
    assert {"782cbaba-single", "782cbaba-etcd"} <= set(map(archive_id, WITH_AUTO_BACKUP))
    assert {"22de2b27-single", "22de2b27-etcd"} <= set(map(archive_id, WITH_OUTAGE))
    assert RELEASES / "22de2b27/state/lost-heads.json" in WITH_DOWNTIMES
    assert {"495157ef-single", "495157ef-etcd"} <= set(map(archive_id, WITH_SECRET))
    assert "history" in expected(RELEASES / "1e19fc0a/state/single.tar.gz")


@pytest.mark.release
def test_the_backups_keep_their_marks(archive, clock, tmp_path):
    old = expected(archive)
    directory = BackupDirectory(unpack_state(archive, tmp_path) / "backups", clock.now)
    assert {backup.name: backup.kept_until for backup in directory.list_backups()} == old["kept_until"]
    assert any(old["kept_until"].values())
    overwritten = [one["subject"] for one in old["transient_findings"] if one["cause"] == "records-overwritten"]
    assert [backup.name for backup in directory.list_overwritten()] == overwritten
    assert bool(overwritten) == (archive.name == "etcd.tar.gz")


async def test_the_crashes_still_count(archive, clock, tmp_path):
    old = expected(archive)
    uid = old["uid"]
    head = Head("key", joined=old["records"]["heads"][uid]["joined"])
    members = ClusterMembers(old["cluster"], uid, {uid: head}, {}, 1, frozenset())
    detector = FailureDetector(lambda: members, uid, LiveConfig(Config()), clock)
    file = JsonStateFile(DISKS, unpack_state(archive, tmp_path) / losses.STATE_FILE)
    history = losses.LossHistory(detector, file, clock)
    await history.load()
    await history.begin_run()
    assert history.count_recent() == {uid: CRASHES}


@pytest.mark.parametrize("saved", LOST_HEADS, ids=lambda path: path.parts[-3])
async def test_a_planned_downtime_keeps_its_beginning(saved, tmp_path):
    ((uid, began),) = json.loads(saved.read_text())["first_stops"].items()
    clock = StillClock()
    detector = FailureDetector(lambda: None, "observer", LiveConfig(Config()), clock)
    file = JsonStateFile(DISKS, shutil.copy(saved, tmp_path / saved.name))
    history = losses.LossHistory(detector, file, clock)
    await history.load()
    assert history.read_first_stop(uid).timestamp() == began


@pytest.mark.parametrize("saved", WITH_DOWNTIMES, ids=lambda path: path.parts[-3])
async def test_a_planned_downtime_still_counts(saved, tmp_path):
    ((membership, (began,)),) = json.loads(saved.read_text())["downtimes"].items()
    uid, joined = membership.split()
    members = ClusterMembers("cluster", "observer", {uid: Head("key", joined=joined)}, {}, 1, frozenset())
    clock = StillClock()
    detector = FailureDetector(lambda: members, "observer", LiveConfig(Config()), clock)
    history = losses.LossHistory(detector, JsonStateFile(DISKS, shutil.copy(saved, tmp_path / saved.name)), clock)
    await history.load()
    assert history.count_downtimes(uid, datetime.fromtimestamp(began + 60, UTC)) == 1


async def test_the_unit_that_stopped_a_service_is_still_named(archive, clock, tmp_path):
    path = unpack_state(archive, tmp_path) / saved_state.STATE_FILE
    content = json.loads(path.read_text())
    name = f"{STOPPED_SERVICE}.service"
    unit = Unit(name, since=content["propagated_stops"][name]["since"])
    saved = saved_state.SavedStateFile(JsonStateFile(DISKS, path))
    await saved.load()
    assert not saved.detect_reboot(content["boot"], clock.now().timestamp())
    reason = PropagatedStops(None, saved, {name: unit}.get).reason(unit)
    assert str(reason) == "systemd stopped it because required, which it depends on, was stopped"


@pytest.mark.parametrize("archive", WITH_AUTO_BACKUP, ids=archive_id)
async def test_a_daemon_that_has_run_is_still_known_after_a_reboot(archive, clock, tmp_path):
    saved = saved_state.SavedStateFile(JsonStateFile(DISKS, unpack_state(archive, tmp_path) / saved_state.STATE_FILE))
    await saved.load()
    assert saved.detect_reboot(1, clock.now().timestamp())
    assert saved.has_run(f"{STOPPED_SERVICE}.service")
    assert saved.state.daemons == set(expected(archive)["daemons"])


@pytest.mark.parametrize("archive", WITH_OUTAGE, ids=archive_id)
@pytest.mark.parametrize(("service", "is_outage"), [(BOUND_SERVICE, True), (STOPPED_SERVICE, False)])
async def test_only_the_stop_after_a_crash_is_still_an_outage(archive, service, is_outage, tmp_path):
    path = unpack_state(archive, tmp_path) / saved_state.STATE_FILE
    name = f"{service}.service"
    unit = Unit(name, since=json.loads(path.read_text())["propagated_stops"][name]["since"])
    saved = saved_state.SavedStateFile(JsonStateFile(DISKS, path))
    await saved.load()
    assert PropagatedStops(None, saved, {name: unit}.get).is_outage(unit) == is_outage


@pytest.mark.parametrize("archive", WITH_OUTAGE, ids=archive_id)
async def test_a_part_stays_failed_when_it_later_looks_stopped(archive, tmp_path):
    group = f"{GROUP}.service"
    name = f"{FAILED_PART}.service"
    part = Unit(name, active_state="failed", since=expected(archive)["failed_parts"][group][name]["since"])
    saved = saved_state.SavedStateFile(JsonStateFile(DISKS, unpack_state(archive, tmp_path) / saved_state.STATE_FILE))
    await saved.load()
    assert saved.restore_parts(Unit(group, stopped_parts=(part,))).failed_parts == (part,)


@pytest.mark.parametrize("archive", WITH_SECRET, ids=archive_id)
async def test_a_masked_word_stays_masked(archive, tmp_path):
    file = JsonStateFile(DISKS, unpack_state(archive, tmp_path) / memory.STATE_FILE)
    texts = await memory.TextMemory(file, LiveConfig(Config())).list_texts()
    words = [word for text in texts for line in text.scan.lines for word in line]
    assert {word.is_secret for word in words if SECRET_WORD in word.text} == {True}
