"""Unit files on a booted head, removed after the test."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from tests.support.heads import Head
from tests.support.heads.head import UNIT, Answer, wait_for

UNITS = "/etc/systemd/system"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"
SLEEP = "ExecStart=/bin/sleep infinity\n"


@dataclass
class UnitFiles:
    """The services of one test."""

    head: Head
    names: list[str] = field(default_factory=list)

    def add(self, name: str, service: str = SLEEP, unit: str = "", install: str = INSTALL, *, load: bool = True) -> str:
        """Write a unit file; `name` without a suffix is a service. Returns the name."""
        full = name if name.endswith((".socket", ".timer")) else f"{name}.service"
        section = "" if full.endswith((".socket", ".timer")) else "[Service]\n"
        self.head.write(f"{UNITS}/{full}", f"[Unit]\n{unit}\n{section}{service}\n{install}")
        self.names.append(full)
        if load:
            self.head.systemctl("daemon-reload")
        return name

    def run(self, name: str, service: str = SLEEP, unit: str = "", install: str = INSTALL) -> str:
        """Write a unit file, enable and start it."""
        self.add(name, service, unit, install, load=False)  # `enable` reloads.
        self.head.systemctl("enable", "--now", name)
        return name

    def state(self, name: str) -> str:
        """The active state of a service."""
        return self.head.systemctl("is-active", name, check=False)

    def wait(self, name: str, state: str) -> None:
        """Wait until a service is in a state."""
        wait_for(lambda: self.state(name) == state, f"{name} to be {state}", 30)

    def pid(self, name: str) -> str:
        """The main process of a service, or "0"."""
        return self.head.show(name, "MainPID")

    def wait_restarted(self, name: str, pid: str) -> None:
        """Wait until a service runs with another main process. Polling can miss the states in between."""
        wait_for(lambda: self.pid(name) not in (pid, "0") and self.state(name) == "active", f"{name} to restart", 30)

    def wait_seen_up(self, name: str) -> None:
        """Wait until the agent knows that a service is up."""
        wait_for(lambda: (self.row(name) or {}).get("status") == "up", f"the agent to see {name} up")

    @contextmanager
    def crashed(self, name: str) -> Iterator[None]:
        """Kill a service. Its restarts are paused during the block, so the agent cannot act before the block."""
        self.wait_seen_up(name)
        self.head.run("cw-headctl", "services", "pause", name, "--for", "1h")
        try:
            self.head.systemctl("kill", "--signal=KILL", name)
            self.wait_finding(name, "failed", "paused")
            yield
        finally:
            self.head.run("cw-headctl", "services", "resume", name)

    def act(self, status: str, *names: str) -> Answer:
        """POST /head/services."""
        return self.head.api("POST", "/head/services", {"status": status, "services": list(names)})

    def result(self, status: str, name: str) -> dict[str, Any]:
        """The result of the last action on one service."""
        answer = self.act(status, name)
        assert answer.body.get("data"), answer.body
        last: dict[str, Any] = answer.data[0]["actions"][-1]
        return last

    def row(self, name: str) -> dict[str, Any] | None:
        """The service in GET /head/services."""
        return next((row for row in self.head.api("GET", "/head/services").data if row["name"] == name), None)

    def finding(self, name: str) -> dict[str, Any] | None:
        """The doctor's finding about a service. None without a finding."""
        found = self.head.api("GET", "/head/doctor").data["findings"]
        return next((f for f in found if f["check"] == "services" and f["subject"] == name), None)

    def wait_finding(self, name: str, *words: str) -> dict[str, Any]:
        """Wait until the doctor's finding about a service contains these words."""

        def found() -> dict[str, Any] | None:
            finding = self.finding(name)
            return (
                finding if finding and all(word in f"{finding['detail']} {finding['todo']}" for word in words) else None
            )

        try:
            return dict(wait_for(found, f"a finding on {name} with {words}", 30))
        except TimeoutError as err:
            raise AssertionError(f"{err}; there is {self.finding(name)}") from err

    def restart_agent(self) -> None:
        """Restart the agent, as an upgrade does."""
        self.head.systemctl("restart", UNIT)
        wait_for(lambda: self.head.api("GET", "/head/services").status == 200, "the agent to have read its units")


@contextmanager
def unit_files(head: Head) -> Iterator[UnitFiles]:
    """Remove all unit files at the end."""
    files = UnitFiles(head)
    yield files
    names = " ".join(map(shlex.quote, files.names)) or "none.service"
    script = (
        f"systemctl disable --quiet --no-reload {names}; systemctl kill --signal=KILL {names}; systemctl stop {names}; "
        f"cd {UNITS} && rm -rf {names}; for n in {names}; do rm -rf $n.d; done; "
        "systemctl daemon-reload; systemctl reset-failed"
    )
    head.run("sh", "-c", script, check=False)
