"""A run of heads: the keeper process, the network, the heads, and other hosts."""

import os
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from uuid import uuid4

from tests.support.heads import keeper, layers
from tests.support.heads.head import Head
from tests.support.heads.network import Network

PLACE = Path("/run/heads")
"""The files of a run, in the keeper's own /run."""


@dataclass(slots=True)
class Host:
    """A network namespace with an address, and with the files of this machine."""

    name: str
    address: str
    _enter: Sequence[str]

    def run(
        self, *argv: str, stdin: str | None = None, check: bool = True, timeout: float = 60.0
    ) -> subprocess.CompletedProcess[str]:
        """Run a command there. With `check`, raises CalledProcessError if it fails."""
        return subprocess.run(
            self.argv(*argv), input=stdin or "", capture_output=True, text=True, check=check, timeout=timeout
        )

    def argv(self, *argv: str) -> list[str]:
        """Return the command line that runs a command there."""
        return [*self._enter, *argv]


@dataclass(slots=True)
class Heads:
    """All heads and hosts of one run. The end of the context manager removes them."""

    coverage: Path | None = None
    """The directory for coverage data of the agents. None: no coverage."""
    installed: bool = True
    """Install the agent in the heads, as `make install` does."""
    system: Path = Path("/")
    """The root directory of the system that the heads boot."""
    checks_answers: bool = True
    """Check the answers of `Head.api` against /openapi.json. That needs libraries which `make run` does not fetch."""
    network: Network = field(default_factory=Network)
    """The network, and its faults."""
    _keeper: subprocess.Popen[str] | None = None
    _pid: int = 0
    _groups: list[Path] = field(default_factory=list)
    _layers: list[Path] = field(default_factory=list)
    _heads: list[Head] = field(default_factory=list)

    def __enter__(self) -> Heads:
        if os.geteuid() != 0:
            raise RuntimeError("cannot boot a head: this needs root")
        keeper.sweep()
        self._start_keeper()
        try:
            self.network.enter = self._namespaces
            self.network.begin()
            self._lay()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, err: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """End all processes of this run. Can be called twice."""
        if self._keeper is None:
            return
        assert self._keeper.stdin is not None
        assert self._keeper.stdout is not None
        for head in self._heads:
            head.note_bugs()
        self._keeper.stdin.close()
        self._keeper.wait(30)
        self._keeper.stdout.close()
        self._heads.clear()
        self._keeper = None

    @property
    def running(self) -> list[Head]:
        """Return the heads that run now."""
        return [head for head in self._heads if head.is_on]

    def boot(
        self,
        name: str = "head1",
        *,
        store_size: str = "256M",
        store_disk: str | None = None,
        state_size: str = "64M",
        shared: Sequence[Path] = (),
    ) -> Head:
        """Boot a head, and wait until systemd has started everything. The agent is not started.

        The sizes are those of the file systems of the store and of the agent's state. `store_disk` is the type of the
        store's file system, such as ext4 (default: tmpfs). `shared` are directories of this machine that the head has
        at the same path.
        """
        host = self.host(name)
        place = PLACE / name
        root = layers.mount_root(self._namespaces, self._layers, place)
        outside = Path(f"/proc/{self._pid}/root{root}")
        layers.furnish(outside, name, self.network.addresses)
        groups = [group / name for group in self._groups]
        head = Head(name, host.address, outside, root, groups, self._namespaces, checks_answers=self.checks_answers)
        if self.coverage:
            head.environment = layers.COVERAGE
        if store_disk:
            head.mount_disk(head.store, store_size, store_disk)
        else:
            head.mount_tmpfs(head.store, store_size)
        if self.installed:
            head.mount_tmpfs("/var/lib/clusterware-head-agent", state_size)
        if self.coverage:
            head.mount_bind(self.coverage, layers.MEASURED)
        for directory in shared:
            head.mount_bind(directory, directory)
        self._heads.append(head)
        head.power_on()
        return head

    def boot_all(self, *names: str, state_size: str = "2G") -> list[Head]:
        """Boot heads in parallel. Each knows the names of the others. etcd allocates 64 MiB at a time for its log."""
        for name in names:
            self.network.add(name)
        with ThreadPoolExecutor(len(names)) as pool:
            return list(pool.map(lambda name: self.boot(name, state_size=state_size), names))

    def power_off(self, head: Head) -> None:
        """Switch a head off as a power failure does: no process stops in order, and no kernel answers."""
        self.network.cut(head.name)
        head.crash()

    def power_on(self, head: Head) -> None:
        """Boot a head again after `power_off`."""
        self.network.heal(head.name)
        head.power_on()

    def shut_down_all(self, heads: Sequence[Head]) -> None:
        """End heads in parallel."""
        with ThreadPoolExecutor(max(1, len(heads))) as pool:
            list(pool.map(self.shut_down, heads))

    def shut_down(self, head: Head) -> None:
        """Stop the agent, end the head, and delete its files."""
        head.stop_agent()
        head.crash()
        self._inside("umount", "--recursive", str(PLACE / head.name / "root"))
        self._inside("rm", "-r", str(PLACE / head.name))
        self.network.remove(head.name)
        self._heads.remove(head)

    def host(self, name: str) -> Host:
        """Return a host with this name on the network."""
        address = self.network.add(name)
        return Host(name, address, ["nsenter", f"--net=/proc/{self._pid}/root/run/netns/{name}", "--"])

    @property
    def _namespaces(self) -> list[str]:
        return ["nsenter", "-t", str(self._pid), "-m", "-n", "-p", "-r", "--"]

    def _start_keeper(self) -> None:
        argv = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        if Path("/run/systemd/system").is_dir() and "CPU_TIMES" not in os.environ:  # .ci/run has its own scope.
            argv = ["systemd-run", "--scope", "--quiet", "--collect", "--property=Delegate=yes", *argv]
        self._keeper = subprocess.Popen(
            [*argv, sys.executable, "-I", keeper.__file__, f"{os.getpid()}.{uuid4().hex[:8]}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        assert self._keeper.stdout is not None
        self._groups = [Path(word) for word in self._keeper.stdout.readline().split()]
        if not self._groups:
            self.close()
            raise RuntimeError(
                "cannot boot a head: this process may not create control groups. In a container, use --privileged"
            )
        children = Path(f"/proc/{self._keeper.pid}/task/{self._keeper.pid}/children").read_text()
        self._pid = int(children.split()[0])

    def _lay(self) -> None:
        place = Path(f"/proc/{self._pid}/root{PLACE}")
        place.mkdir()
        layers.host_layer(place / "host", self.system)
        self._layers = [PLACE / "host", self.system.absolute()]
        if self.installed:
            layers.agent_layer(place / "agent")
            self._layers.insert(0, PLACE / "agent")
        if self.coverage:
            self.coverage.mkdir(parents=True, exist_ok=True)
            self.coverage.chmod(0o777)
            layers.coverage_layer(place / "coverage")
            self._layers.insert(0, PLACE / "coverage")

    def _inside(self, *argv: str) -> None:
        subprocess.run([*self._namespaces, *argv], check=True, capture_output=True, timeout=30)
