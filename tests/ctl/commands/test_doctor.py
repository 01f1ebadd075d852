"""cw-headctl doctor, status and report against a scripted agent, and without one."""

import json
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from msgspec import to_builtins

from agent.ctl.display.errors import ExitStatus
from agent.doctor.finding import warning
from tests.support.agents.daemon import ROOT, configure
from tests.support.ctl.running import ONE, THREE, THREE_HEADS, TWO, ctl, doctor_report, heads_answer
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, ok, refused, scripted
from tests.support.machine.small_disk import RARE_XFS, small_disk

pytestmark = [pytest.mark.own_marks, pytest.mark.uid0]

FINDING = json.loads(json.dumps(to_builtins(warning("clock", TWO, "it is off", "set it", cause="clock-offset"))))
REPORT = to_builtins(doctor_report(uid=TWO, description="rack-b", version="0.2.0")) | {"findings": [FINDING]}


def test_another_head_is_examined_by_its_own_agent(tmp_path: Path) -> None:
    with scripted(tmp_path, {"GET /head/doctor": ok(REPORT)}) as agent:
        done = ctl(agent.socket, "--json", "doctor", "--head", TWO)
    assert done.returncode == ExitStatus.DEGRADED
    assert json.loads(done.stdout) == {
        "uid": TWO,
        "answers": True,
        "level": "warning",
        "findings": [FINDING],
        "changed": False,
    }


def test_without_an_agent_the_doctor_checks_the_machine(tmp_path: Path) -> None:
    status = ctl(tmp_path / "none", "status")
    doctor = ctl(tmp_path / "none", "doctor", "--verbose", "--config", str(tmp_path / "none.ini"))
    assert status.returncode == doctor.returncode == ExitStatus.UNREACHABLE
    assert "cw-headctl doctor" in status.stderr
    assert "failed   connection, this head: cannot examine the head: no agent answers" in doctor.stdout
    assert "time sync, this head" in doctor.stdout
    assert "To see why" not in doctor.stdout


def test_the_agents_finding_of_an_invalid_configuration_is_left_out(tmp_path: Path) -> None:
    invalid = FINDING | {"check": "configuration", "cause": "configuration-invalid", "detail": "it cannot start again"}
    with scripted(tmp_path, {"GET /head/doctor": ok({**REPORT, "findings": [invalid, FINDING]})}) as agent:
        doctor = ctl(agent.socket, "doctor", "--config", str(tmp_path / "none.ini"))
    assert "it is off" in doctor.stdout
    assert "cannot start again" not in doctor.stdout, "the command checks the configuration itself"


def test_the_doctor_works_without_the_libraries_of_the_agent(tmp_path: Path) -> None:
    action = {"title": "Clean", "method": "POST", "path": "/database/clean", "body": None}
    report = {**REPORT, "findings": [{**FINDING, "action": action, "field_of_a_later_version": 1}]}
    with scripted(tmp_path, {"GET /head/doctor": ok(report)}) as agent:
        options = ["--socket", str(agent.socket), "--json", "doctor", "--config", str(tmp_path / "none.ini")]
        command = [sys.executable, "-S", "-m", "agent.ctl", *options]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == ExitStatus.DEGRADED, done.stderr
    assert {**FINDING, "action": action} in json.loads(done.stdout)["findings"]


def test_a_finding_is_ignored_by_its_id(tmp_path: Path) -> None:
    route = "PUT /head/doctor/ignored/3f9a21"
    with scripted(tmp_path, {route: ok(None), "GET /head/doctor": ok({**REPORT, "findings": []})}) as agent:
        assert ctl(agent.socket, "status", "--ignore", "3f9a21").returncode == ExitStatus.OK
    assert agent.routes == [route, "GET /head/doctor"]


def texts(archive: Path) -> dict[str, str]:
    """The files in the archive, without the directory that has its name."""
    with tarfile.open(archive) as opened:
        found = {name.partition("/")[2]: opened.extractfile(name) for name in opened.getnames()}
        return {name: file.read().decode() for name, file in found.items() if file}


def test_a_report_has_all_heads_and_no_secret(tmp_path: Path) -> None:
    def collect(request: Request) -> Envelope:
        return ok({"journal.txt": "of two"}) if request.head == TWO else refused(503, "it is down", "unreachable")

    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /head/doctor": ok(REPORT),
        "POST /head/report": collect,
    }
    archive, config = tmp_path / "report.tar.gz", configure(tmp_path)
    config.write_text(
        config.read_text().replace("[files]\n", "[files]\nplatform_url = https://admin:hunter2@base.example\n")
    )
    config.with_name("head-agent.auto.ini").write_text("[etcd]\nclient_port = 22391\n")
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--json", "report", str(archive), "--config", str(config))
    assert done.returncode == ExitStatus.DEGRADED, done.stderr
    data = json.loads(done.stdout)
    assert (data["file"], data["bytes"]) == (str(archive), archive.stat().st_size)
    assert "it is down" in data["heads"][THREE]["missing"]
    assert archive.stat().st_mode & 0o777 == 0o600

    found = texts(archive)
    assert {name.partition("/")[0] for name in found} == {ONE, TWO}
    assert found[f"{TWO}/journal.txt"] == "of two"
    assert "1 check, 0 failed, 1 warning." in found[f"{TWO}/doctor.txt"]
    assert "***@base.example" in found[f"{ONE}/head-agent.ini"]
    assert "client_port = 22391" in found[f"{ONE}/head-agent.auto.ini"]
    assert "hunter2" not in "".join(found.values())


def test_a_report_works_without_an_agent(tmp_path: Path) -> None:
    config, archive = configure(tmp_path), tmp_path / "report.tar.gz"
    done = ctl(tmp_path / "none", "report", str(archive), "--config", str(config))
    assert done.returncode == ExitStatus.DEGRADED
    assert "the other heads: cannot list the heads: no agent answers" in done.stdout
    assert "no agent answers" in texts(archive)["this-head/doctor.txt"]


def test_a_report_keeps_a_file_that_exists(tmp_path: Path) -> None:
    archive = tmp_path / "report.tar.gz"
    archive.write_text("mine")
    assert "File exists" in ctl(tmp_path / "none", "report", str(archive)).stderr
    assert archive.read_text() == "mine"


@pytest.mark.parametrize("filesystem", ["tmpfs", RARE_XFS])
@pytest.mark.root
def test_a_report_on_a_full_disk_leaves_nothing(tmp_path: Path, filesystem: str) -> None:
    config = configure(tmp_path)
    with small_disk(tmp_path / "small", kilobytes=1024, filesystem=filesystem) as disk:
        disk.fill()
        done = ctl(tmp_path / "none", "report", str(disk.path / "r.tar.gz"), "--config", str(config))
        assert not (disk.path / "r.tar.gz").exists()
    assert done.returncode == ExitStatus.FAILED
    assert "No space left on device. Name another file, such as: cw-headctl report /run/report.tar.gz" in done.stderr


def test_doctor_points_to_dev_only_without_systemd_and_a_configuration(tmp_path):
    config = tmp_path / "head-agent.ini"
    without = ctl(tmp_path / "none.sock", "doctor", "--config", str(config)).stdout
    assert ("--dev" in without) == (not Path("/run/systemd/system").is_dir())
    config.write_text("")
    assert "--dev" not in ctl(tmp_path / "none.sock", "doctor", "--config", str(config)).stdout
