"""What `doctor` says if systemd fails before it runs the agent."""

from pathlib import Path

import pytest

from agent.ctl.host.host_findings import parse_units
from agent.ctl.host.selinux_advice import advise_on_labels
from agent.ctl.host.start_steps import find_failed_step, list_step_files

UNIT = """\
ExecStart=/usr/bin/old
LoadCredential=key:/etc/old
StateDirectory=agent
InaccessiblePaths=-/root /secret
# ReadWritePaths=/comment
ReadWritePaths="-/srv/50%% full" /srv/boot:old
BindReadOnlyPaths=-/mnt/isos:/srv/isos:rbind
LoadCredential=key:/etc/new key
ExecStart=
ExecStart=:/opt/bin/python --config /etc/a.ini
"""
CONDITION = "ExecCondition={{ path=/bin/a ; ignore_errors={} ; pid=7 ; code=exited ; status={} }}\n"


@pytest.mark.parametrize(
    ("shown", "name"),
    [
        ("SubState=auto-restart\nExecMainStatus=243", "CREDENTIALS"),
        ("SubState=failed\nExecMainStatus=205", "205"),
        ("Result=resources", "spawn"),
        (CONDITION.format("no", 226) + CONDITION.format("no", 0), "NAMESPACE"),
        (CONDITION.format("yes", 203), None),
        ("SubState=start\nExecMainStatus=243", None),
        ("ActiveState=active\nExecMainStatus=243", None),
        ("ExecMainStatus=1", None),
        ("ExecMainStatus=255", None),
    ],
)
def test_the_status_names_the_step(shown, name):
    step = find_failed_step(parse_units(f"Id=a\n{shown}")["a"])

    assert (step and step.name) == name


@pytest.mark.parametrize(
    ("status", "files"),
    [
        ("203", ["/opt/bin/python"]),
        ("226", ["/srv/50% full", "/srv/boot:old", "/mnt/isos", "/secret", "/var/lib/agent"]),
        ("243", ["/etc/new key"]),
    ],
)
def test_the_files_are_those_of_the_settings_in_effect(status, files):
    assert list_step_files(find_failed_step({"ExecMainStatus": status}), UNIT) == list(map(Path, files))


@pytest.mark.parametrize(
    ("file_type", "needs_module", "programs"),
    [
        ("admin_home_t", True, {"restorecon"}),
        ("httpd_sys_rw_content_t", True, {"semodule"}),
        ("sshd_key_t", True, {"semodule"}),
        ("sshd_key_t", False, set()),
        ("platform_conf_t", True, set()),
    ],
)
def test_only_a_label_that_nobody_chose_is_reset(file_type, needs_module, programs):
    advice = " ".join(map(str, advise_on_labels({Path("/base.ini"): file_type}, needs_module=needs_module)))

    assert {name for name in ("restorecon", "semodule") if name in advice} == programs
