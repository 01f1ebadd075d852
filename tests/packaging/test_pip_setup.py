"""An installation by pip on a booted head, from its first `setup` to its removal."""

import json
import re
import shlex
import shutil

import pytest

from tests.journey.shell import WORK, type_command
from tests.packaging import wheels
from tests.support.booted import installing
from tests.support.heads import directory
from tests.support.heads.head import CONFIG, UNIT, wait_for
from tests.support.heads.layers import BUILDERS_PYTHON

pytestmark = [pytest.mark.release, pytest.mark.rare]

VENV = "/opt/clusterware-head-agent-3.15"
BASE = "/opt/python3.15"
PYTHON = f"{BASE}/bin/python3.15"
SERVICE = "clusterware-x.service"
UNITS = "/usr/local/lib/systemd/system"


@pytest.fixture(scope="module")
def wheelhouse(tmp_path_factory):
    return wheels.wheelhouse(tmp_path_factory.mktemp("wheelhouse"))


@pytest.fixture
def head(boot, wheelhouse):
    """A head with one service. pip finds the wheels without a network."""
    head = boot(shared=[BUILDERS_PYTHON])
    head.run("mkdir", BASE)
    head.run("cp", "--recursive", "--no-dereference", f"{BUILDERS_PYTHON}/.", BASE, timeout=300)
    shutil.copytree(wheelhouse, head.path("/srv/wheels"))
    head.environment = ("PIP_CONFIG_FILE=/dev/null", "PIP_NO_INDEX=1", "PIP_FIND_LINKS=/srv/wheels")
    unit = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
    head.write(f"/etc/systemd/system/{SERVICE}", unit)
    return head


def install(head, venv=VENV, extras="[systemd]", python=PYTHON):
    (wheel,) = head.path("/srv/wheels").glob("clusterware_head_agent-*.whl")
    head.run(python, "-m", "venv", venv, timeout=300)
    head.run(f"{venv}/bin/python", "-m", "pip", "install", f"/srv/wheels/{wheel.name}{extras}", timeout=300)


def setup(head, venv=VENV, *, check=True):
    return head.run(f"{venv}/bin/cw-headctl", "setup", "--store", head.store, check=check, timeout=120)


def refusal(head, reason, venv=VENV):
    """Return the message of a `setup` that fails for this reason. It must have written nothing."""
    done = setup(head, venv, check=False)
    assert (done.returncode, reason in done.stderr) == (1, True), done
    assert not head.path(CONFIG).exists()
    assert not head.path(f"{UNITS}/{UNIT}").exists()
    return done.stderr.strip()


def findings(head, check, program="cw-headctl"):
    report = json.loads(head.run(*shlex.split(program), "doctor", "--json", check=False).stdout)
    return [finding for finding in report["findings"] if finding["check"] == check]


def assert_supervises(head):
    wait_for(lambda: head.api("GET", "/head/services").status == 200, "the states of the services")
    for verb, state in (("start", "active"), ("stop", "inactive")):
        head.run("cw-headctl", "services", verb, "--yes", SERVICE)
        assert head.show(SERVICE, "ActiveState") == state


def command_line(head):
    return head.run("cat", f"/proc/{head.show(UNIT, 'MainPID')}/cmdline").stdout


def test_from_the_first_setup_to_the_removal(head, bare):
    install(head)
    head.run("sh", "-c", f"umask 077; {VENV}/bin/cw-headctl setup --store {head.store}", timeout=120)

    assert_supervises(head)
    for verb in ("enable", "disable"):
        head.run("cw-headctl", "services", verb, "--yes", SERVICE)
        assert head.systemctl("is-enabled", SERVICE, check=False) == f"{verb}d"
    assert "all well" in head.run("cw-headctl", "doctor").stdout
    assert head.run("sysctl", "-n", "net.ipv4.ip_local_reserved_ports").stdout.strip() == "52390-52392"
    assert "Cause: the head has booted" in head.run("journalctl", "-x", "-u", UNIT).stdout
    head.run("clusterware-head-agent", "--check-config")
    head.reload_agent()
    head.run("systemd-analyze", "verify", "--man=no", UNIT, "clusterware-head-agent-etcd.service")
    without_zstd = head.write(f"{VENV}/lib/python3.15/site-packages/no.pth", "import sys; sys.modules['_zstd'] = None")
    assert "no module zstd" in (shown := head.run("cw-headctl", "doctor", check=False).stdout), shown
    assert "install libzstd-dev, and compile" in shown
    without_zstd.unlink()

    # RHEL's PATH for sudo lacks /usr/local.
    head.write("/etc/sudoers.d/path", "Defaults secure_path=/usr/sbin:/usr/bin\n", 0o440)
    head.run("mkdir", "-p", WORK)
    advice = type_command(head, "sudo /usr/local/bin/cw-headctl files restore absent").screen.splitlines()[-1]
    assert type_command(head, advice).status == 0
    assert advice.split()[:2] == ["sudo", "/usr/local/bin/cw-headctl"]

    # A second setup changes nothing.
    process = head.show(UNIT, "MainPID")
    assert "Wrote" not in setup(head).stdout
    assert "Wrote" not in head.run(f"{VENV}/bin/python3", "-m", "agent.ctl", "setup").stdout
    assert head.show(UNIT, "MainPID") == process

    # An upgrade within one version, as from a git URL. The earlier code had one more unit.
    (module,) = head.path(VENV).glob("lib/python*/site-packages/agent/base/errors.py")
    module.write_text(f"{module.read_text()}# Newer.\n")
    former = head.write(f"{UNITS}/clusterware-head-agent-old.service", head.path(f"{UNITS}/{UNIT}").read_text())
    (finding,) = findings(head, "installation")
    head.run("sh", "-c", finding["todo"].strip("`"), timeout=120)
    assert head.show(UNIT, "MainPID") != process
    assert not former.exists()
    assert [finding["level"] for finding in findings(head, "installation")] == ["ok"]

    # A moved environment. The programs that pip has made still have the old path.
    moved = "/opt/50% of ${HOME} $$"
    head.run("mv", VENV, moved)
    head.run(f"{moved}/bin/python", "-m", "agent.ctl", "setup", timeout=120)
    assert command_line(head).startswith(f"{moved}/bin/python\0")
    bare.power_off(head)
    bare.power_on(head)
    assert_supervises(head)

    key = head.path("/var/lib/clusterware-head-agent/ca.key").read_bytes()
    assert head.run("cw-headctl", "setup", "--remove", check=False).returncode == 2
    head.run("cw-headctl", "setup", "--remove", "--yes")
    names = ("-name", "*clusterware-head-agent*", "-o", "-name", "cw-headctl")
    places = ("/usr/local/bin", "/usr/local/sbin", "/usr/local/lib/systemd", "/etc/systemd", "/etc/polkit-1", "/run")
    assert head.run("find", *places, *names).stdout == ""
    assert not head.processes()
    assert "Nothing to remove" in head.run(f"{moved}/bin/python", "-m", "agent.ctl", "setup", "--remove").stdout
    head.run(f"{moved}/bin/python", "-m", "agent.ctl", "setup", timeout=120)
    assert head.path("/var/lib/clusterware-head-agent/ca.key").read_bytes() == key


def test_each_refusal_has_the_command_that_ends_it(head):
    def follow(text, before):
        head.run("sh", "-ec", text.partition(before)[2], timeout=400)

    install(head, "/root/.local/pipx/venvs/agent")
    reason = refusal(head, "which the agent's sandbox hides", "/root/.local/pipx/venvs/agent")
    environment, pip, _ = reason.partition("as root: ")[2].split(" && ")
    head.run("sh", "-ec", f"umask 077; {environment}; {pip}", timeout=400)
    follow(refusal(head, "cannot read"), "Run: ")

    (library,) = head.path(VENV).glob("lib/python*/site-packages/structlog/dev.py")
    inside = f"{VENV}/{library.relative_to(head.path(VENV))}"
    for change in (f"chown nobody {inside}", f"chmod g+w {VENV}/bin", "chmod o+w /opt"):
        head.run("sh", "-c", change)
        follow(refusal(head, f"other users can change {change.split()[-1]},"), "run: ")

    # The environment is in a good place, but its Python is not.
    links = f"for link in {VENV}/bin/python*; do ln -sf $0 $link; done"
    head.run("ln", "-s", PYTHON, "/root/python3")
    head.run("sh", "-c", links, "/root/python3")
    refusal(head, "/root/python3 is below /root")
    head.run("sh", "-c", links, PYTHON)

    # The unit cannot execute that Python, or read its modules.
    head.run("chmod", "go-x", PYTHON)
    follow(refusal(head, f"cannot execute {PYTHON}"), "Run: ")
    head.run("chmod", "-R", "go=", f"{BASE}/lib/python3.15")
    follow(refusal(head, f"cannot read {BASE}/lib/python3.15"), "Run: ")
    (module,) = head.path(BASE).glob("lib/python3.15/lib-dynload/_ssl.*")
    inside = f"{BASE}/{module.relative_to(head.path(BASE))}"
    head.run("sh", "-ec", f"mv {inside} /root/ssl.so; ln -s /root/ssl.so {inside}")
    refusal(head, "/root/ssl.so is below /root")
    head.run("mv", "/root/ssl.so", inside)

    setup(head)
    assert_supervises(head)


def test_a_python_in_a_home_directory_is_refused(head):
    head.run("mv", BASE, "/root/python")
    install(head, python="/root/python/bin/python3.15")

    assert "Install a Python 3.15 that runs for all users" in refusal(head, "which the agent's sandbox hides")


def test_without_the_bindings_and_polkit_it_runs_and_says_what_to_install(head):
    install(head, extras="")
    head.systemctl("mask", "--now", "polkit.service")

    output = setup(head).stdout
    assert "systemctl unmask polkit.service" in output
    assert head.api("GET", "/heads").status == 200
    answer = head.api("GET", "/head/services")
    assert answer.status == 503
    packages, environment = re.search("`(.*)`", answer.body["reason"])[1].split(" && ")
    assert packages.startswith("sudo apt-get install gcc ")

    head.run("sh", "-c", environment, timeout=300)
    head.systemctl("unmask", "polkit.service")
    setup(head)
    assert_supervises(head)


def test_the_package_takes_over(head, current):
    install(head)
    setup(head)
    uid = head.api("GET", "/head/peerurl").data["uid"]

    installing.dpkg(head, current, "--force-confold")

    assert "/usr/libexec/" in command_line(head)
    assert installing.enabled(head) == ["enabled", "enabled"]
    assert head.run("sh", "-c", "command -v cw-headctl").stdout.strip() == "/usr/bin/cw-headctl"
    assert head.api("GET", "/head/peerurl").data["uid"] == uid
    assert_supervises(head)
    assert "all well" in head.run("cw-headctl", "doctor").stdout
    for words in (("setup",), ("setup", "--remove", "--yes")):
        done = head.run(f"{VENV}/bin/cw-headctl", *words, check=False)
        assert (done.returncode, f"/usr/lib/systemd/system/{UNIT}" in done.stderr) == (1, True)
    assert installing.active(head) == ["active", "active"]

    # And back. A later purge of the package must not take the agent's permissions or its user.
    head.run("dpkg", "--remove", installing.NAME)
    setup(head)
    head.run("dpkg", "--purge", installing.NAME)
    assert installing.enabled(head) == ["enabled", "enabled"]
    assert_supervises(head)
    setup(head)
    assert head.api("GET", "/head/peerurl").data["uid"] == uid


@pytest.mark.fetched("directory/nslcd")
def test_setup_takes_the_number_of_the_operators_from_a_directory_that_answers(head):
    ldap = directory.install(head)
    ldap.add_group("clusterware-admin", 70600)
    install(head)

    with ldap.hung():
        refusal(head, "did not answer the look-up of the group clusterware-admin")
        assert "clusterware" not in head.path("/etc/group").read_text()

    setup(head)
    assert "\nclusterware-admin:x:70600:\n" in head.path("/etc/group").read_text()
    assert not findings(head, "groups")
