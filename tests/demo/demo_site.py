"""The heads of the demo, whether they are booted or run with --dev, and the requests that they get."""

import contextlib
import http.client
import json
import shlex
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.ctl.client.connection import AgentEndpoint, send_request
from tests.demo import samples
from tests.support.heads.head import wait_for

TIMEOUT = 120
"""Seconds for each step. An idle machine needs a tenth."""
END_WITH_PARENT = ("setpriv", "--pdeathsig", "TERM") if shutil.which("setpriv") else ()
"""Before a command: it ends even if the demo is killed."""
_TOKEN_PATHS = ("/heads/down", "/database/clean")
_PUBLIC_PATH = "/head/peerurl"


class DemoHead(ABC):
    """A head with a running agent. The script `entrance` runs a command on it."""

    home: str
    """A directory for the demo's own files. Commands on the head use this path, and the next two."""
    socket: str
    certificate: str

    def __init__(self, name: str, uid: str, work: Path) -> None:
        self.name = name
        self.uid = uid
        self.entrance = work / name

    @abstractmethod
    def path(self, path: str) -> Path:
        """Convert a path on the head to a path for this process."""

    @property
    @abstractmethod
    def store(self) -> Path:
        """The file store, as a path for this process."""

    @abstractmethod
    def crash(self, service: str) -> None:
        """End the main process of a service with SIGKILL."""

    @abstractmethod
    def power_off(self) -> None:
        """End the head as a power failure does, if it is on."""

    @abstractmethod
    def power_on(self) -> None:
        """Start the head, if it is off."""

    def write_entrance(self, words: Sequence[str]) -> None:
        """Write the script, which puts these words before its arguments."""
        write_script(self.entrance, f'exec {shlex.join(words)} "$@"')

    def run(self, script: str) -> str:
        """Run a line of the shell on the head, and return its output. Raises RuntimeError if it fails."""
        argv = [self.entrance, "sh", "-c", script]
        done = subprocess.run(argv, input="", capture_output=True, text=True, check=False, timeout=TIMEOUT)
        if done.returncode:
            raise RuntimeError(f"{self.name}: {script}: exit status {done.returncode}: {done.stderr}{done.stdout}")
        return done.stdout

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request to the agent's socket, and return the data of the answer. Raises RuntimeError."""
        endpoint = AgentEndpoint(str(self.path(self.socket)))
        try:
            with contextlib.closing(http.client.HTTPConnection("head", timeout=TIMEOUT)) as connection:
                answer = json.load(send_request(connection, endpoint, method, path, body))
        except (OSError, http.client.HTTPException) as err:
            raise RuntimeError(f"{self.name}: {method} {path}: {err}") from err
        if not answer["success"]:
            raise RuntimeError(f"{self.name}: {method} {path}: {answer['reason']}")
        return answer["data"]

    def poll(self, path: str) -> Any:
        """Return the data of a GET, or None while the agent has no answer."""
        with contextlib.suppress(RuntimeError):
            return self.request("GET", path)
        return None


@dataclass
class Site:
    """The heads. All requests come from the first one."""

    heads: Sequence[DemoHead]
    service: str | None
    """A sample service that runs, and that systemd does not restart. None if the heads have no services."""
    service_notice: str = ""
    """Says that the services are simulated or skipped, and why. Empty with a real systemd."""

    @property
    def is_cluster(self) -> bool:
        """Whether there are several heads."""
        return len(self.heads) > 1

    @property
    def target(self) -> DemoHead:
        """The head that answers the requests."""
        return select_target(self.heads)

    @property
    def credential_commands(self) -> list[str]:
        """The commands that write the files which `curl` names."""
        home = shlex.quote(self.heads[0].home)
        token = "cw-headctl token --lifespan 7d --permissions HeadsRead,HeadsWrite"
        commands = [f"cw-headctl ca > {home}/heads.pem", f'echo "Authorization: Bearer $({token})" > {home}/token']
        return commands if self.is_cluster else []

    def prepare(self) -> None:
        """Form the cluster, and make the sample files, their records and the credentials. Raises RuntimeError."""
        first, *others = self.heads
        for head in self.heads:
            samples.write_files(head.store)
        for head in others:
            print(f"{head.name} joins {first.name} ...", flush=True)
            head.run(first.run("cw-headctl token --join"))
        for path, body in samples.list_records():
            first.request("POST", path, body)
        for command in self.credential_commands:
            first.run(command)
        if self.is_cluster:
            self.wait_for_cluster(self.heads)
        wait_for(self._has_unused_files, "the sample files to be older than [files] min_age", TIMEOUT, pause=0.2)
        for head in self.heads:  # `status` shows the last scan, which may be from before the records.
            head.poll("/head/files/unused")

    def wait_for_cluster(self, heads: Sequence[DemoHead]) -> None:
        """Wait until each of these heads finds all of them up, and the database has its voters."""
        states = {head.uid: "up" for head in heads}
        voters = min(len(heads), 3) if len(heads) < 5 else 5

        def is_complete() -> bool:
            listed = (head.poll("/heads") or {} for head in heads)
            if any({uid: record["state"] for uid, record in records.items()} != states for records in listed):
                return False
            members = (heads[0].poll("/head/doctor") or {}).get("members") or {}
            return members.get("voters") == members.get("well") == voters

        wait_for(is_complete, f"a cluster of {len(heads)} heads that are up", TIMEOUT, pause=0.5)

    def curl(self, method: str, path: str, body: Any = None) -> str:
        """Return the command that sends a request with the credentials that the specification asks for."""
        first = self.heads[0]
        words = ["curl", "-sS"]
        if self.is_cluster:
            words += ["--cacert", f"{first.home}/heads.pem"]
            if path in _TOKEN_PATHS:
                words += ["-H", f"@{first.home}/token"]
            elif path != _PUBLIC_PATH:
                words += ["--cert", first.certificate]
            url = self.target.request("GET", "/head/self")[self.target.uid]["url"]
        else:
            words += ["--unix-socket", first.socket]
            url = "http://head"
        if method != "GET":
            words += ["-X", method]
        return shlex.join([*words, f"{url}{path}", *(["-d", json.dumps(body)] if body else [])])

    def _has_unused_files(self) -> bool:
        unused = {file["filename"] for file in self.target.poll("/head/files/unused") or ()}
        return unused == {*samples.UNUSED, samples.DEAD_UPLOAD}


def select_target[T](heads: Sequence[T]) -> T:
    """Return the head that answers the requests: the second one, if there are several."""
    return heads[1] if len(heads) > 1 else heads[0]


def write_script(path: Path, line: str) -> None:
    """Write a shell script of one line."""
    path.write_text(f"#!/bin/sh\n{line}\n")
    path.chmod(0o755)
