"""The columns of the tables that cw-headctl prints into a pipe, in their order.

A table without rows is not printed, so the agent first gets something to show in each. A scripted agent answers what
would need systemd or a second head.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from agent.config.mode import DEV_MARKER
from tests.support.agents.daemon import Daemon
from tests.support.ctl.running import CLUSTER_VIEW, ONE, TWO, down_head, evicted, head, heads_answer, service
from tests.support.ctl.scripted_agent import ok, scripted
from tests.support.heads.head import wait_for

_COLUMN = r"[A-Z][A-Z\d]*(?: [A-Z]+)*"
_HEADER = re.compile(rf"(?m)^{_COLUMN}(?:  +{_COLUMN})+$")
_SETUP = (
    "images add booted {store}/booted",
    "images add unused {store}/unused",
    "bootconfigs add boot --image unused",
    "bootconfigs set boot --image booted",
    "repos add repo --iso {store}/lost",
    "token --lifespan 1h --permissions HeadsRead",
    "database backup",
    "database save {store}/../saved.json",
    "images set booted --description changed",
)
_WITH_AGENT = (
    *("status", "--all-heads status", "ca show", "config show", "token ls", "heads", "heads show"),
    *("images", "images ls --unused", "images prune --older-than 0 --dry-run", "bootconfigs", "repos"),
    *("files unused", "files rm --dry-run --force", "files references", "files missing", "files usage"),
    *("files trash", "--all-heads files trash", "files verify", "files sync --dry-run"),
    *("database backups", "database load --dry-run {store}/../saved.json"),
)
_WITH_SCRIPT = (
    *("services", "services stop httpd", "services pause --all --for 1h"),
    *("heads down", "heads evict --down --dry-run", "database check", "database clean --dry-run"),
)
_TIME = "2026-11-24T00:00:00.000Z"
_SERVICE = service("httpd")
_DOWN = head(TWO, "two", state="down")
_FINDING = {"kind": "bootconfig", "uid": ONE, "field": "image", "target": TWO, "reason": "it does not exist"}
_ACTION = {"action": "delete", "kind": "token", "target": ONE, "bytes": 0, "reason": "it has expired"}
_ANSWERS = {
    "GET /head/peerurl": ok({"uid": ONE}),
    "GET /heads": heads_answer({ONE: head(ONE, "one"), TWO: _DOWN}),
    "GET /head/services": ok([_SERVICE]),
    "POST /head/services": ok(
        [{**_SERVICE, "actions": [{"action": "stop", "result": "done", "took": 0.1, "detail": ""}]}]
    ),
    "POST /head/services/pause": ok({"*": _TIME}),
    "GET /heads/down": ok([down_head(TWO, "two")], meta=CLUSTER_VIEW),
    "DELETE /heads/down?dry_run=1": evicted([down_head(TWO, "two")]),
    "GET /database/check": ok({"engine": "sqlite", "records": {}, "problems": [], "findings": [_FINDING], "total": 1}),
    "GET /database/clean": ok({"plan": "d1", "totals": {}, "findings": [], "actions": [_ACTION]}),
}


@dataclass(frozen=True)
class _Ctl:
    """The cw-headctl that `environment` selects."""

    socket: Path
    store: Path
    environment: Mapping[str, str]

    def run(self, *commands: str) -> list[str]:
        """Return the standard output of each command."""
        words = [[word.format(store=self.store) for word in command.split()] for command in commands]
        output = subprocess.check_output(
            [sys.executable, "-B", Path(__file__).with_name("run_commands.py")],
            input=json.dumps([["--socket", str(self.socket), *one] for one in words]),
            env={**os.environ, **self.environment},
            text=True,
        )
        return json.loads(output)

    def tables(self, commands: Sequence[str]) -> Iterator[str]:
        for command, output in zip(commands, self.run(*commands), strict=True):
            header = _HEADER.search(output)
            assert header, f"`cw-headctl {command}` prints no table: {output}"
            yield f"cw-headctl {command.partition(' {')[0]} prints {re.sub('  +', ', ', header[0])}"


def table_lines(daemon: Daemon, environment: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each table. The daemon must be new, and have a short `min_age`."""
    store = daemon.directory / "store"
    ctl = _Ctl(daemon.unix, store, environment)
    if os.geteuid() != 0:  # Then cw-headctl lets the owner run the commands of root.
        (daemon.directory / DEV_MARKER).touch()
    for name in ("booted", "unused", "lost", "stray", "trashed"):
        (store / name).write_text(name)
    ctl.run(*_SETUP)
    wait_for(lambda: len(json.loads(ctl.run("files unused --json")[0])["unused"]) == 2, "the unused files", pause=0.2)
    ctl.run("files rm trashed --yes --force")
    (store / "lost").unlink()
    yield from ctl.tables(_WITH_AGENT)
    with scripted(daemon.directory, _ANSWERS) as script:
        yield from _Ctl(script.socket, store, environment).tables(_WITH_SCRIPT)
