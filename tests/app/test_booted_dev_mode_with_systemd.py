"""`clusterware-head-agent --dev` of an ordinary user, on a machine that systemd runs. Its /home is on overlayfs."""

import contextlib
import json
import subprocess

import pytest

from tests.support.heads import Heads
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]

UNIT = """\
[Service]
ExecStart=/bin/sleep infinity
ExecReload=/bin/touch %h/reloaded

[Install]
WantedBy=default.target
"""
UID = 4321


@pytest.fixture(scope="module")
def machine():
    with Heads() as heads:
        head = heads.boot("machine", state_size="1G")
        head.run("useradd", "--create-home", f"--uid={UID}", "ann")
        yield head


class Session:
    """A user's shell, in which cw-headctl talks to the user's agent."""

    def __init__(self, head, user):
        self.head, self.user = head, user

    def argv(self, script):
        script = f"cd; export CW_HEADCTL_SOCKET=~/dev/agent.sock XDG_RUNTIME_DIR=/run/user/$(id -u); {script}"
        return ("runuser", "-u", self.user, "--", "sh", "-ec", script)

    def run(self, script, *, check=True):
        return self.head.run(*self.argv(script), check=check)

    def findings(self):
        report = json.loads(self.run("cw-headctl status --json", check=False).stdout)
        return [finding for finding in report["findings"] if finding["level"] != "ok"]


@contextlib.contextmanager
def dev_agent(head, user):
    """Yield a session, and what the agent says about services."""
    session = Session(head, user)
    argv = head.argv(*session.argv("exec clusterware-head-agent --dev dev"))
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield session, next(line for line in process.stdout if line.startswith("services"))
        finally:
            head.kill_entered()


@pytest.fixture
def own_systemd(machine):
    """The user's systemd runs, as after a login."""
    machine.write(
        f"/etc/systemd/system/user@{UID}.service.d/runtime.conf",
        f"[Service]\nEnvironment=XDG_RUNTIME_DIR=/run/user/{UID}\n",
    )
    machine.systemctl("daemon-reload")
    machine.write("/tmp/mine.service", UNIT)
    Session(machine, "ann").run("install -D -m 644 /tmp/mine.service .config/systemd/user/mine.service")
    machine.systemctl("start", f"user@{UID}")
    yield
    machine.systemctl("stop", f"user@{UID}", f"user-runtime-dir@{UID}")


@pytest.mark.usefixtures("own_systemd")
def test_it_supervises_the_units_of_the_users_own_systemd(machine):
    with dev_agent(machine, "ann") as (session, said):

        def show(name):
            return session.run(f"systemctl --user show --value -p {name} mine").stdout.strip()

        def act(action):
            session.run(f"cw-headctl services {action} --yes mine")

        assert "your own systemd" in said
        assert session.findings() == []
        act("enable")
        assert show("UnitFileState") == "enabled"
        act("start")
        assert show("ActiveState") == "active"
        first = show("MainPID")
        act("reload")
        assert machine.path("/home/ann/reloaded").exists()
        act("restart")
        assert show("MainPID") not in (first, "0")

        session.run("systemctl --user kill --signal=KILL mine")
        (finding,) = wait_for(session.findings, "the finding", pause=0.2)
        assert "`cw-headctl services logs mine`" in finding["todo"]
        wait_for(lambda: show("ActiveState") == "active", "the agent to restart the unit", 60, pause=0.5)

        session.run("echo '# changed' >> .config/systemd/user/mine.service")
        assert "Run: systemctl --user daemon-reload" in session.run("cw-headctl services status mine").stdout

        assert "Service action" in session.run("cw-headctl logs --unit 'm?ne'").stdout
        closed = session.run("cw-headctl services logs mine", check=False)  # In /run, all lines are root's.
        assert (closed.returncode, closed.stdout, "cannot read the journal" in closed.stderr) == (1, "", True)

        act("stop")
        assert show("ActiveState") == "inactive"
        act("disable")
        assert show("UnitFileState") == "disabled"


@pytest.mark.parametrize("user", ["ann", "root"])
def test_otherwise_it_shows_the_systems_units_and_changes_none(machine, user):
    machine.write("/etc/systemd/system/theirs.service", UNIT)
    machine.systemctl("daemon-reload")
    machine.systemctl("start", "theirs")

    def state():
        return machine.systemctl("show", "-p", "MainPID,UnitFileState,ExecReload", "theirs")

    before = state()
    with dev_agent(machine, user) as (session, said):
        assert "read-only" in said
        journal = session.run("cw-headctl services logs theirs -n 1", check=False)
        assert ("Started" in journal.stdout, "cannot read" in journal.stderr) == (user == "root", user != "root")
        assert "theirs" in session.run("cw-headctl services", check=False).stdout
        assert session.findings() == []
        for action in ("start", "stop", "restart", "reload", "enable", "disable"):
            done = session.run(f"cw-headctl services {action} --yes theirs", check=False)
            assert done.returncode != 0
            assert "only shows the system's units" in done.stdout + done.stderr

    assert state() == before


def test_a_file_on_overlayfs_is_unused_after_two_seconds(machine):
    with dev_agent(machine, "ann") as (session, _):
        assert session.run("stat -f -c %T dev/store; echo x > dev/store/old.iso").stdout == "overlayfs\n"
        wait_for(lambda: "unreferenced" in session.run("cw-headctl files unused").stdout, "the file", pause=0.5)

        session.run("cw-headctl files rm --yes --force old.iso; test ! -e dev/store/old.iso")

        assert session.run("cw-headctl files restore old.iso >&2; cat dev/store/old.iso").stdout == "x\n"


@pytest.mark.release
def test_an_installed_head_and_an_agent_with_dev_refuse_each_other(machine):
    machine.start_agent()
    try:
        with dev_agent(machine, "root") as (session, _):
            to_installed = session.run(machine.run("cw-headctl", "token", "--join").stdout, check=False)
            to_dev = machine.run("sh", "-c", session.run("cw-headctl token --join").stdout, check=False)
    finally:
        machine.stop_agent()

    assert "only the joining head runs with --dev" in to_installed.stderr
    assert "only the cluster runs with --dev" in to_dev.stderr
