"""One booted head: its power, its files, its commands, and its agent."""

import errno
import http.client
import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent import __version__
from tests.support.bugs import note_journal
from tests.support.heads.keeper import take_down

UNIT = "clusterware-head-agent.service"
SOCKET = "run/clusterware-head-agent.sock"
CONFIG = "/etc/clusterware-head-agent/head-agent.ini"
AUTO_CONFIG = "/etc/clusterware-head-agent/head-agent.auto.ini"
_ENVIRONMENT = (
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME=/root",
    "LANG=C.UTF-8",
    "TERM=dumb",
)
Done = subprocess.CompletedProcess[str]


def wait_for(condition: Callable[[], Any], what: str, seconds: float = 20.0, pause: float = 0.02) -> Any:
    """Return the first true value of `condition`. Raises TimeoutError, whose text has `what`.

    Most conditions start a process. So the pause grows with the wait and with the time that the condition takes, or
    asking would take a whole core.
    """
    began = asked = time.monotonic()
    while not (value := condition()):
        now = time.monotonic()
        if now - began > seconds:
            raise TimeoutError(f"waited {seconds:g} s for {what}")
        time.sleep(max(pause, min((now - began) / 10, 0.25), min(2 * (now - asked), 2.0)))
        asked = time.monotonic()
    return value


@dataclass(slots=True)
class Answer:
    """A response of the API."""

    status: int
    headers: dict[str, str]
    body: Any

    @property
    def data(self) -> Any:
        """Return the data of the envelope."""
        return self.body["data"]


@dataclass(slots=True)
class Head:
    """One head (see the package)."""

    name: str
    address: str
    root: Path
    """Its root directory, as a path on this machine."""
    _inner_root: Path
    _groups: Sequence[Path]
    _namespaces: Sequence[str]
    environment: Sequence[str] = ()
    """The environment of all commands in the head, as NAME=value."""
    uid: str = ""
    store: str = "/srv/store"
    checks_answers: bool = True
    _leader: int = 0

    def __post_init__(self) -> None:
        self.uid = self.uid or (self.name.replace("-", "") + "0" * 32)[:32]

    # --- Power ---

    def power_on(self) -> None:
        """Boot, and wait until systemd has started everything."""
        for group in self._groups:
            group.mkdir(exist_ok=True)
        # systemd-nspawn 257 leaves this mount behind if it is killed, and then refuses to start.
        self._outside("sh", "-c", 'umount --quiet "$0"; rm -rf "$0"', f"/run/systemd/nspawn/unix-export/{self.name}")
        # In the background of a shell that ends at once, so that the keeper is the parent of the container.
        script = 'for g in $GROUPS_; do echo $$ > "$g/cgroup.procs"; done; "$@" &'
        nspawn = ["systemd-nspawn", "--quiet", f"--directory={self._inner_root}", "--boot", f"--machine={self.name}"]
        nspawn += ["--register=no", "--keep-unit", f"--network-namespace-path=/run/netns/{self.name}"]
        nspawn += ["--resolv-conf=off", "--timezone=off", "--link-journal=no", "--console=pipe"]
        nspawn += ["--capability=CAP_NET_ADMIN"]  # As on a real machine. It applies to the head's own network.
        with open(self._console, "ab") as console:
            subprocess.run(
                [*self._namespaces, "sh", "-c", script, "sh", *nspawn],
                check=True,
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
                # For systemd-nspawn: use only the unified hierarchy, and the /tmp of the root directory.
                env={
                    **os.environ,
                    "GROUPS_": " ".join(map(str, self._groups)),
                    "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1",
                    "SYSTEMD_NSPAWN_TMPFS_TMP": "0",
                },
            )
        wait_for(self._booted, f"{self.name} to boot; its console is {self._console}", 60)

    def crash(self) -> None:
        """End the head as a power failure does. Data that are not on the disk are lost."""
        self.note_bugs()
        for group in self._groups:
            # Remove the control group, because Linux 6.18 also kills later processes in a group that was killed.
            take_down(group)
        wait_for(lambda: not self.is_on, f"{self.name} to end", 30)
        self._leader = 0

    def freeze(self) -> None:
        """Pause all processes, as a hypervisor does. The kernel still answers on the network."""
        (self._groups[0] / "payload/cgroup.freeze").write_text("1")

    def is_frozen(self) -> bool:
        """Return whether `freeze` has taken effect."""
        return "frozen 1" in (self._groups[0] / "payload/cgroup.events").read_text()

    def thaw(self) -> None:
        """Continue after `freeze`."""
        (self._groups[0] / "payload/cgroup.freeze").write_text("0")

    def processes(self, unit: str = UNIT) -> list[int]:
        """Return the processes of a unit, as PIDs of this machine."""
        try:
            text = (self._groups[0] / "payload/system.slice" / unit / "cgroup.procs").read_text()
        except OSError as err:
            if err.errno not in (errno.ENOENT, errno.ENODEV):  # The cgroup was removed before or during the read.
                raise
            return []
        return [int(word) for word in text.split()]

    def signal(self, number: signal.Signals, unit: str = UNIT) -> None:
        """Send a signal to all processes of a unit."""
        for pid in self.processes(unit):
            with suppress(ProcessLookupError):  # It has just ended.
                os.kill(pid, number)

    def kill_for_good(self, unit: str = UNIT) -> None:
        """Kill the processes of a unit, and mask it until `revive`."""
        self.systemctl("mask", "--runtime", "--quiet", unit)
        self.signal(signal.SIGKILL, unit)

    def is_masked(self, unit: str = UNIT) -> bool:
        """Return whether `kill_for_good` has masked a unit."""
        return self.path(f"/run/systemd/system/{unit}").is_symlink()

    def revive(self, unit: str = UNIT) -> None:
        """Unmask and start a unit after `kill_for_good`."""
        self.systemctl("unmask", "--runtime", "--quiet", unit)
        self.systemctl("reset-failed", check=False)
        self.systemctl("start", unit)

    def set_clock(self, offset: str) -> None:
        """Restart the agent with another wall clock. `offset` is such as "+1d", or empty for the right time.

        The monotonic clock does not change.
        """
        drop_in = self.path(f"/etc/systemd/system/{UNIT}.d/70-clock.conf")
        if offset:
            settings = f"LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1 FAKETIME={offset}"
            # libfaketime's "fix" ends each timed wait for Python's GIL at once, so the agent's threads would spin.
            settings += " FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0"
            drop_in.parent.mkdir(exist_ok=True)
            drop_in.write_text(f"[Service]\nEnvironment={settings}\n")
        else:
            drop_in.unlink(missing_ok=True)
        self.systemctl("daemon-reload")
        self.systemctl("restart", UNIT)

    @property
    def is_on(self) -> bool:
        """Return whether a process runs in the head."""
        try:
            return "populated 1" in (self._groups[0] / "cgroup.events").read_text()
        except FileNotFoundError:
            return False

    # --- Inside ---

    def argv(self, *argv: str) -> list[str]:
        """Return the command line that runs a command in the head as root."""
        join = '{ [ -d "$0" ] || mkdir -p "$0"; } && echo $$ > "$0/cgroup.procs" && exec "$@"'
        group = str(self._groups[0] / "payload/entered")
        enter = ["nsenter", "-t", str(self._leader), "-m", "-u", "-i", "-n", "-p", "-C", "-r", "-w", "--"]
        return ["sh", "-c", join, group, *enter, "env", "-i", *_ENVIRONMENT, *self.environment, *argv]

    def run(self, *argv: str, stdin: str | None = None, check: bool = True, timeout: float = 60.0) -> Done:
        """Run a command in the head as root. With `check`, raises RuntimeError with its output if it fails.

        The command never gets the terminal of this process: it would ask questions that nobody sees.
        """
        done = subprocess.run(
            self.argv(*argv), input=stdin or "", capture_output=True, text=True, check=False, timeout=timeout
        )
        if check and done.returncode:
            raise RuntimeError(f"{self.name}: {' '.join(argv)}: exit {done.returncode}: {done.stderr}{done.stdout}")
        return done

    def kill_entered(self) -> None:
        """Kill all commands that `run` and `argv` have started, as a lost SSH connection does."""
        (self._groups[0] / "payload/entered/cgroup.kill").write_text("1")

    def write(self, path: str, text: str | bytes, mode: int = 0o644) -> Path:
        """Write a file in the head. Returns its path on this machine."""
        place = self.path(path)
        place.parent.mkdir(parents=True, exist_ok=True)
        if place.is_symlink():  # A masked unit is a link to /dev/null, which from here is that of this machine.
            place.unlink()
        place.write_bytes(text.encode() if isinstance(text, str) else text)
        place.chmod(mode)
        return place

    def path(self, path: str) -> Path:
        """Convert a path in the head to a path on this machine. Also before the boot."""
        base = Path(f"/proc/{self._leader}/root") if self._leader else self.root
        return base / path.lstrip("/")

    def mount_tmpfs(self, path: str, size: str) -> None:
        """Mount an empty tmpfs in the head, before its boot."""
        place = self._inner_root / path.lstrip("/")
        self._outside("mkdir", "-p", str(place))
        self._outside("mount", "-t", "tmpfs", "-o", f"size={size},mode=755", "heads", str(place))

    def mount_disk(self, path: str, size: str, filesystem: str) -> None:
        """Mount a new file system in the head, as on a second disk, before its boot."""
        place, image = self._inner_root / path.lstrip("/"), f"{self._inner_root}.{filesystem}"
        self._outside("truncate", f"--size={size}", image)
        self._outside(f"mkfs.{filesystem}", "-q", image)
        self._outside("mkdir", "-p", str(place))
        self._outside("mount", "-o", "loop", image, str(place))

    def mount_bind(self, source: Path, path: Path) -> None:
        """Mount a directory of this machine in the head, before its boot."""
        place = self._inner_root / str(path).lstrip("/")
        self._outside("mkdir", "-p", str(place))
        self._outside("mount", "--bind", str(source), str(place))

    def systemctl(self, *words: str, check: bool = True) -> str:
        """Run systemctl in the head. Returns its output."""
        return self.run("systemctl", *words, check=check).stdout.strip()

    def show(self, unit: str, name: str) -> str:
        """Return a property of a unit."""
        return self.systemctl("show", "--property", name, "--value", unit)

    def journal(self, unit: str = UNIT) -> str:
        """Return the journal of a unit: one message on each line."""
        self.run("journalctl", "--sync")
        return self.run("journalctl", "--quiet", "--no-pager", "--output=cat", "--unit", unit).stdout

    def note_bugs(self) -> None:
        """Search the journal for bugs in jobs, before it is lost."""
        if self._leader:
            with suppress(OSError):  # The head has ended by itself.
                note_journal(self.path("/run/log/journal"))

    @property
    def bus_address(self) -> str:
        """Return the address of the head's system bus."""
        return f"unix:path={self.path('run/dbus/system_bus_socket')}"

    # --- The agent ---

    def configure(self, config: str = "") -> None:
        """Write the agent's configuration and the platform's base.ini, and apply them.

        If `config` has no section [files], the section gets the store of the head and a small min_age.
        """
        own = f"[files]\nroot = {self.store}\nmin_age = 1s\n" if "[files]" not in config else ""
        self.write(CONFIG, f"{own}{config}")
        self.write(
            "/opt/scyld/clusterware/conf/base.ini", f"head.uid = {self.uid}\ndatabase.password = secret\n", 0o600
        )
        self.run("systemd-sysusers")
        self.run("cw-headctl", "config", "apply")

    def start_agent(self, config: str = "") -> None:
        """Configure, enable and start the agent, and wait until it has read the units of systemd."""
        self.configure(config)
        self.systemctl("enable", "--now", "clusterware-head-agent.socket", UNIT)
        wait_for(lambda: self.api("GET", "/head/services").status == 200, f"{self.name} to have read its units")

    def reload_agent(self) -> None:
        """Reload the agent, and wait until it uses the new configuration. `systemctl reload` only sends a signal."""
        before = self.journal().count("Configuration reloaded")
        self.systemctl("reload", UNIT)
        wait_for(lambda: self.journal().count("Configuration reloaded") > before, f"{self.name} to reload")

    def stop_agent(self) -> None:
        """Stop the agent, if the head runs."""
        if self._leader:
            self.systemctl("stop", "clusterware-head-agent.socket", UNIT, check=False)

    def api(
        self, method: str, path: str, body: Any = None, *, token: str = "", on: str = "", timeout: float = 60.0
    ) -> Answer:
        """Send a request to the agent's Unix socket as root. `on` is the uid of another head that must answer it.

        Raises AssertionError if the response does not match /openapi.json. Other versions are not checked.
        """
        connection = http.client.HTTPConnection("head", timeout=timeout)
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(timeout)
            connection.sock.connect(str(self.path(SOCKET)))
            headers = {"Authorization": f"Bearer {token}"} if token else {}
            headers |= {"X-Head": on} if on else {}
            connection.request(method, f"/api/v1{path}", None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
        if self.checks_answers and not on and self._is_of_this_version:
            from tests.support.web.openapi_check import check

            check(method, path, response.status, dict(response.getheaders()), text)
        return Answer(response.status, dict(response.getheaders()), json.loads(text) if text else None)

    @contextmanager
    def events(self, path: str) -> Iterator[Iterator[Any]]:
        """Yield the data of each event of a stream. The stream ends after a minute."""
        argv = ["curl", "-sN", "--max-time", "60", "--unix-socket", f"/{SOCKET}", f"http://head{path}"]
        with subprocess.Popen(self.argv(*argv), stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            try:
                yield (json.loads(line[6:]) for line in process.stdout if line.startswith("data: "))
            finally:
                self.kill_entered()

    @property
    def _is_of_this_version(self) -> bool:
        packaged = self.path("/usr/lib/clusterware-head-agent/agent/__init__.py")
        return not packaged.exists() or f'"{__version__}"' in packaged.read_text()  # Tests give pip only this one.

    # --- How it works ---

    @property
    def _console(self) -> Path:
        return self.root.parent / "console"

    def _outside(self, *argv: str) -> None:
        subprocess.run([*self._namespaces, *argv], check=True, capture_output=True, timeout=30)

    def _booted(self) -> bool:
        if not self.is_on:
            raise RuntimeError(f"{self.name} does not boot: {self._console.read_text(errors='replace')[-2000:]}")
        self._leader = self._find_leader()
        if not self._leader:
            return False
        # `is-system-running` would wait for an etcd that waits for its peers.
        return self.run("systemctl", "is-active", "multi-user.target", check=False).stdout.strip() == "active"

    def _find_leader(self) -> int:
        """Return the PID of the head's systemd on this machine."""
        try:
            for pid in (self._groups[0] / "payload/init.scope/cgroup.procs").read_text().split():
                status = Path(f"/proc/{pid}/status").read_text()
                if next(line for line in status.splitlines() if line.startswith("NSpid")).split()[-1] == "1":
                    return int(pid)
        except FileNotFoundError:
            pass
        return 0
