"""Unit files: enabling and disabling, aliases, masks, templates, and changes on disk."""

from collections.abc import Iterator

import pytest

from tests.field.services.helpers import add_tftp, services
from tests.support.booted.unit_files import INSTALL, SLEEP, UNITS, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head with a running agent."""
    one = heads.boot("unitfiles")
    one.start_agent()
    yield one
    heads.shut_down(one)


def test_a_new_service_can_be_started_at_once(units: UnitFiles) -> None:
    """systemd knows a unit from the moment that its file is there."""
    for number in range(5):
        name = units.add(f"clusterware-new{number}")
        assert units.result("start", name)["result"] == "done"
        assert units.state(name) == "active"


def test_a_restart_says_that_the_unit_has_changed_on_disk(units: UnitFiles) -> None:
    """A drop-in counts only after a daemon-reload."""
    units.run("clusterware-x")
    units.head.write(f"{UNITS}/clusterware-x.service.d/a.conf", "[Service]\nEnvironment=A=1\n")

    entry = units.result("restart", "clusterware-x")

    assert "changed on disk" in entry["detail"]
    assert "systemctl daemon-reload" in entry["detail"]
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.result("restart", "clusterware-x")["detail"] is None


def test_a_failed_disable_of_another_unit_causes_no_advice_to_reload(units: UnitFiles) -> None:
    """systemd/systemd#32959: after a failed `disable` of a unit that does not exist."""
    units.run("clusterware-x")
    units.head.systemctl("disable", "clusterware-nowhere", check=False)

    assert units.result("restart", "clusterware-x")["detail"] is None


def test_a_stopped_instance_can_be_started_again(units: UnitFiles) -> None:
    """systemd forgets an instance that does not run; its template is still there."""
    units.add("clusterware-worker@")
    units.names.append("clusterware-worker@3.service")
    assert units.act("start", "clusterware-worker@3").status == 200
    assert units.act("stop", "clusterware-worker@3").status == 200
    wait_for(lambda: units.row("clusterware-worker@3") is None, "systemd to forget it")

    assert units.act("start", "clusterware-worker@3").status == 200
    assert units.state("clusterware-worker@3") == "active"
    assert units.act("start", "clusterware-nowhere@3").status == 422
    assert units.act("start", "clusterware-worker@").status == 422


def test_an_instance_without_its_template_can_be_stopped_and_disabled(units: UnitFiles) -> None:
    """systemd/systemd#4995."""
    units.add("clusterware-v@")
    units.head.systemctl("enable", "--now", name := "clusterware-v@site")
    units.head.run("sh", "-ec", f"rm {UNITS}/clusterware-v@.service; systemctl daemon-reload")

    assert services(units, "disable", "--now", name)[0] == 0
    assert units.state(name) == "inactive"
    assert not units.head.path(f"{UNITS}/multi-user.target.wants/{name}.service").is_symlink()


def test_a_service_can_be_enabled_by_its_alias(units: UnitFiles) -> None:
    """systemd/systemd#7874: "Refusing to operate on alias name", although `start` takes it."""
    units.add("clusterware-maria", install="[Install]\nWantedBy=multi-user.target\nAlias=clusterware-my.service\n")
    units.head.systemctl("enable", "clusterware-maria")

    for word in ("disable", "enable", "start", "stop"):
        assert units.result(word, "clusterware-maria" if word == "enable" else "clusterware-my")["result"] == "done"
    assert units.result("enable", "clusterware-my")["result"] == "done"


def test_enabling_an_indirect_service_reports_the_change_of_its_socket(units: UnitFiles) -> None:
    """ansible/ansible#46744: its unit file stays `indirect`. What changes is its socket."""
    add_tftp(units, "clusterware-f")

    for action in ("enable", "disable"):
        assert [services(units, action, "clusterware-f")[1]["changed"] for _ in range(2)] == [True, False]
        assert units.head.systemctl("is-enabled", "clusterware-f.socket", check=False) == f"{action}d"


def test_disable_does_not_remove_a_linked_unit_file(units: UnitFiles) -> None:
    """`systemctl disable` removes the link too, and with it the service: refused, with a way that keeps it."""
    units.head.write("/opt/x/clusterware-linked.service", f"[Service]\n{SLEEP}\n{INSTALL}")
    units.names.append("clusterware-linked.service")
    units.head.systemctl("enable", "--now", "/opt/x/clusterware-linked.service")

    entry = units.result("disable", "clusterware-linked")

    assert entry["result"] != "done"
    assert "/opt/x/clusterware-linked.service" in entry["detail"]
    assert units.head.systemctl("is-enabled", "clusterware-linked") == "enabled"
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.head.systemctl("is-enabled", "clusterware-linked", check=False) == "linked"
    assert units.result("enable", "clusterware-linked")["result"] == "done"


def test_the_advice_for_a_runtime_mask_removes_it(units: UnitFiles) -> None:
    """`systemctl unmask` leaves a runtime mask in place."""
    units.names.append("clusterware-x.service")
    units.head.write("/usr/lib/systemd/system/clusterware-x.service", f"[Service]\n{SLEEP}\n{INSTALL}")
    try:
        units.head.systemctl("daemon-reload")
        units.head.systemctl("mask", "--runtime", "clusterware-x")
        for entry in (units.result("enable", "clusterware-x"), units.result("start", "clusterware-x")):
            assert entry["result"] == "failed"
            assert "masked" in entry["detail"]
        units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
        assert units.result("start", "clusterware-x")["result"] == "done"
    finally:
        units.head.path("/usr/lib/systemd/system/clusterware-x.service").unlink()


def test_disable_gives_the_command_that_removes_runtime_links(units: UnitFiles) -> None:
    """`systemctl disable` leaves runtime links in place: the command that removes them is told."""
    units.add("clusterware-x", load=False)
    units.head.systemctl("enable", "--runtime", "clusterware-x")

    entry = units.result("disable", "clusterware-x")

    assert entry["result"] == "failed"
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.head.systemctl("is-enabled", "clusterware-x", check=False) == "disabled"


@pytest.mark.parametrize(
    "line", ["WantedBy=graphical.target", "RequiredBy=x.target", "Alias=other-x.service", "Also=clusterware-y.service"]
)
def test_enable_reports_a_new_link_as_a_change(units: UnitFiles, line: str) -> None:
    """ansible/ansible#16912."""
    units.add("clusterware-y", load=False)
    units.run("clusterware-x")
    units.add("clusterware-x", install=f"{INSTALL}\n{line}\n")

    results = [units.result(action, "clusterware-x") for action in ("enable", "enable", "disable", "disable")]

    assert [(one["result"], one["detail"]) for one in results] == [("done", None)] * 4
    assert [one["changed"] for one in results] == [True, False, True, False]


def test_enable_fails_if_it_cannot_make_an_alias(units: UnitFiles) -> None:
    units.add("clusterware-y", load=False)
    units.add("clusterware-x", install=f"{INSTALL}\nAlias=clusterware-y.service\n")

    entry = units.result("enable", "clusterware-x")

    assert (entry["result"], entry["changed"]) == ("failed", True)


@pytest.mark.parametrize("mask", [("mask",), ("mask", "--runtime")])
def test_disable_fails_if_a_masked_service_stays_enabled(units: UnitFiles, mask: tuple[str, ...]) -> None:
    path = units.head.write("/usr/lib/systemd/system/clusterware-m.service", f"[Service]\n{SLEEP}\n{INSTALL}")
    units.head.systemctl("enable", "clusterware-m")
    units.head.systemctl(*mask, "clusterware-m")
    try:
        entry = units.result("disable", "clusterware-m")
        if units.head.path(f"{UNITS}/multi-user.target.wants/clusterware-m.service").is_symlink():
            assert (entry["result"], entry["changed"]) == ("failed", False)
            units.head.run("sh", "-ec", entry["detail"].rpartition("Run: ")[2])
        again = units.result("disable", "clusterware-m")
        assert (again["result"], again["detail"], again["changed"]) == ("done", "it stays masked", False)
    finally:
        units.head.systemctl("unmask", *mask[1:], "clusterware-m")
        state = units.head.systemctl("is-enabled", "clusterware-m", check=False)
        path.unlink()
    assert state == "disabled"


def test_disable_fails_if_the_socket_keeps_a_runtime_link(units: UnitFiles) -> None:
    units.add("clusterware-x.socket", "[Socket]\nListenStream=/run/x", install="[Install]\nWantedBy=sockets.target")
    units.add("clusterware-x", install="[Install]\nAlso=clusterware-x.socket\n", load=False)
    units.head.systemctl("enable", "--runtime", "clusterware-x")

    entry = units.result("disable", "clusterware-x")

    assert entry["result"] == "failed"
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.result("disable", "clusterware-x")["result"] == "done"


def test_disable_names_the_target_that_still_starts_the_service(units: UnitFiles) -> None:
    """A package can enable a unit below /usr, where `disable` removes nothing."""
    units.run("clusterware-x")
    link = units.head.path("/usr/lib/systemd/system/multi-user.target.wants/clusterware-x.service")
    link.symlink_to(f"{UNITS}/clusterware-x.service")
    try:
        entry = units.result("disable", "clusterware-x")
    finally:
        link.unlink()

    assert (entry["result"], entry["changed"]) == ("done", True)
    assert "multi-user.target still starts it" in entry["detail"]


def test_the_agent_runs_all_the_while(head: Head) -> None:
    """None of it was a bug of the agent."""
    assert head.show(UNIT, "NRestarts") == "0"
    assert "Traceback" not in head.journal()
