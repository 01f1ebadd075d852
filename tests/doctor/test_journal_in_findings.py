"""Who gets the lines of a program in a finding."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from agent.base.jobs.loops import Loops
from agent.base.state_file import JsonStateFile
from agent.doctor.doctor import Doctor, DoctorCheck, DoctorCheckResult
from agent.doctor.finding import failed
from agent.doctor.ignored import IgnoredFindings
from agent.doctor.routes import show_report
from agent.web.request.context import Caller
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS


@pytest.mark.parametrize(
    ("caller", "lines"),
    [
        (Caller(local=True, address="local"), ("cannot read /etc/x.conf",)),
        (Caller(local=False, address="::1", authenticated_by="certificate"), ("cannot read (a path of that head)",)),
        (Caller(local=False, address="::1", authenticated_by="address"), ()),
    ],
)
async def test_an_address_alone_gets_no_lines(tmp_path, caller, lines):
    async def examine():
        finding = failed("services", "x", "it is down", None, cause="service-down")
        return DoctorCheckResult([replace(finding, journal=("cannot read /etc/x.conf",))])

    about = {"uid": "a", "description": "", "version": ""}
    ignored = IgnoredFindings(JsonStateFile(DISKS, tmp_path / "ignored.json"))
    doctor = Doctor(
        DISKS, Loops(DISKS), [DoctorCheck("services", examine)], lambda: about, StillClock(), ignored, check_timeout=60
    )

    result = await show_report.bind(doctor).handler(SimpleNamespace(caller=caller))

    assert [finding.journal for finding in result.data.findings] == [lines]
