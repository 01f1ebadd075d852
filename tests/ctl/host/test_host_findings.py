"""Findings about this machine, above all if no agent answers."""

import pytest

from agent.config.system_files import SERVICE_UNIT, SOCKET_UNIT
from agent.ctl.host.host_findings import (
    check_clock_sync,
    check_configuration,
    check_dependencies,
    check_service,
    check_socket,
    check_ssh_key,
    check_unit_files,
    check_versions,
    failed_unit,
    hung_agent_hint,
    parse_units,
    systemctl_unavailable,
)

RUNS = {"LoadState": "loaded", "ActiveState": "active", "SubState": "running", "UnitFileState": "enabled"}
STOPPED = {**RUNS, "ActiveState": "inactive"}
FAILED = {**RUNS, "ActiveState": "failed", "SubState": "failed", "Result": "exit-code", "ExecMainStatus": "1"}
MISSING = {"LoadState": "not-found", "ActiveState": "inactive"}


def test_the_output_of_systemctl_is_parsed_by_unit() -> None:
    output = "Id=a.service\nActiveState=active\nDescription=x=y\n\nId=b.service\nActiveState=failed\n"
    assert parse_units(output) == {
        "a.service": {"Id": "a.service", "ActiveState": "active", "Description": "x=y"},
        "b.service": {"Id": "b.service", "ActiveState": "failed"},
    }
    assert parse_units("") == {}


@pytest.mark.parametrize(
    ("unit", "config_error", "level", "detail", "todo"),
    [
        (RUNS, None, "ok", "starts at boot", "None"),
        ({**RUNS, "UnitFileState": "disabled"}, None, "warning", "not enabled", "systemctl enable"),
        ({}, None, "failed", "not installed", "install the package"),
        (MISSING, None, "failed", "not installed", "install the package"),
        ({**FAILED, "LoadState": "masked"}, None, "failed", "masked", "systemctl unmask"),
        (STOPPED, None, "failed", "not running (inactive)", "systemctl start"),
        (STOPPED, "[head] uid: is not set", "failed", "not running", "fix the configuration, then `cw-headctl setup`"),
        ({**FAILED, "ExecMainStatus": "78"}, "x.ini:3: y", "failed", "still wrong", "fix this, then"),
        ({**FAILED, "ExecMainStatus": "78"}, None, "failed", "correct now", "`cw-headctl setup`"),
        (FAILED, None, "failed", "status 1); its last error: no room", "journalctl -u"),
        (
            {**RUNS, "ActiveState": "activating", "SubState": "auto-restart", "NRestarts": "7"},
            None,
            "failed",
            "activating (auto-restart, restarted 7 times)",
            "journalctl -u",
        ),
    ],
)
def test_a_stopped_agent_has_a_cause_and_a_next_step(
    unit: dict[str, str], config_error: str | None, level: str, detail: str, todo: str
) -> None:
    (finding,) = check_service({SERVICE_UNIT: unit}, config_error, ["no room"])
    assert finding.level == level
    assert detail in finding.detail
    assert todo in str(finding.todo)


def test_an_occupied_port_is_a_finding_about_the_socket() -> None:
    error = f"{SOCKET_UNIT}: Failed to create listening socket ([::]:52390): Address already in use"
    units = {SERVICE_UNIT: STOPPED, SOCKET_UNIT: {"ActiveState": "failed", "Result": "resources"}}
    (finding,) = check_service(units, None, [error])
    assert failed_unit(units) == finding.subject == SOCKET_UNIT
    assert error in finding.detail
    assert "[api] listen: `ss -ltnp`" in str(finding.todo)


@pytest.mark.parametrize(
    ("unit", "permissions", "level"),
    [
        (RUNS, (0o660, "clusterware-admin"), "ok"),
        (RUNS, None, "failed"),
        (MISSING, (0o660, "clusterware-admin"), "failed"),
        (RUNS, (0o666, "clusterware-admin"), "failed"),
        (RUNS, (0o660, "users"), "warning"),
    ],
)
def test_the_socket_is_open_to_operators_only(
    unit: dict[str, str], permissions: tuple[int, str] | None, level: str
) -> None:
    (finding,) = check_socket({SOCKET_UNIT: unit}, permissions, "/run/x.sock")
    assert finding.level == level


@pytest.mark.parametrize(
    ("polkit", "etcd", "runs_etcd", "levels"),
    [
        (RUNS, MISSING, True, ["ok"]),
        (STOPPED, STOPPED, True, ["ok"]),
        (MISSING, MISSING, True, ["failed"]),
        ({**MISSING, "LoadState": "masked"}, MISSING, True, ["failed"]),
        (FAILED, MISSING, True, ["failed"]),
        (RUNS, RUNS, True, ["ok", "warning"]),
        (RUNS, RUNS, False, ["ok"]),
    ],
)
def test_polkit_is_needed_and_a_second_etcd_is_not(
    polkit: dict[str, str],
    etcd: dict[str, str],
    runs_etcd: bool,  # noqa: FBT001
    levels: list[str],
) -> None:
    findings = check_dependencies({"polkit.service": polkit, "etcd.service": etcd}, runs_etcd=runs_etcd)
    assert [finding.level for finding in findings] == levels


def test_a_hung_agent_has_a_next_step() -> None:
    assert "restart" in str(hung_agent_hint(check_service({SERVICE_UNIT: RUNS}, None, ())))
    assert hung_agent_hint(check_service({SERVICE_UNIT: STOPPED}, None, ())) is None
    assert hung_agent_hint(systemctl_unavailable()) is None


def test_the_advice_on_the_clock_covers_a_head_that_is_the_source_of_time() -> None:
    (finding,) = check_clock_sync(synchronized=False)
    assert "if this head is the site's source of time, this is expected" in str(finding.todo)
    assert "systemctl enable --now chronyd" in str(finding.todo)


def test_other_problems_of_the_machine_are_found() -> None:
    findings = [
        *check_unit_files({SERVICE_UNIT: {"NeedDaemonReload": "yes"}}),
        *check_clock_sync(synchronized=False),
        *check_versions("0.1.0", "0.2.0"),
        *check_ssh_key("No such file or directory", "/etc/key"),
        *check_configuration(None, ["/etc/rule differs"], "/etc/x.ini"),
    ]
    assert [finding.level for finding in findings] == ["warning", "warning", "warning", "failed", "warning"]
    assert all(finding.todo for finding in findings)


@pytest.mark.parametrize(
    ("error", "detail"),
    [
        ("/etc/x.ini:3: [files] rot: is not a key", "line 3: [files] rot: is not a key"),
        ("/etc/x.ini: does not exist", "does not exist"),
    ],
)
def test_an_error_in_the_configuration_names_the_file_once(error: str, detail: str) -> None:
    (finding,) = check_configuration(error, [], "/etc/x.ini")
    assert (finding.level, finding.subject, finding.detail) == ("failed", "/etc/x.ini", detail)


@pytest.mark.parametrize(
    ("unit", "cause", "command"),
    [
        (RUNS, None, None),
        (STOPPED, "agent-stopped", "systemctl start"),
        ({**STOPPED, "UnitFileState": "disabled"}, "agent-stopped", "systemctl enable --now"),
        (FAILED, "agent-failed", None),
    ],
)
def test_a_stopped_agent_has_its_command_as_data(unit, cause, command):
    (finding,) = check_service({SERVICE_UNIT: unit}, None, ())
    assert (finding.cause, finding.command) == (cause, command and f"{command} {SOCKET_UNIT} {SERVICE_UNIT}")
