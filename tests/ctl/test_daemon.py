"""cw-headctl against the real daemon. Its JSON is what docs/reference/json.md says."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from agent.ctl.display.errors import ExitStatus
from tests.ctl.json_shapes import documented_shapes, find_mismatches
from tests.support.agents.daemon import UID, Daemon, configure, started
from tests.support.ctl.running import ctl
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Spec
from tests.support.waiting import eventually
from tests.support.web.http import client

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.release]


@dataclass
class Operator:
    """Runs commands on a daemon."""

    daemon: Daemon

    async def run(self, *words: str, status: int = 0, stdin: str = "") -> str:
        """Return the output of a command."""
        done = await asyncio.to_thread(ctl, self.daemon.unix, *words, stdin=stdin)
        assert done.returncode == status, (words, done.stdout, done.stderr)
        return done.stdout

    async def data(self, *words: str, status: int = 0, shape: str | None = None) -> Any:
        """Return the JSON of a command. It must have the documented shape."""
        value = json.loads(await self.run("--json", *words, status=status))
        name = shape or " ".join(words[:2])
        assert find_mismatches(documented_shapes()[name], value) == [], value
        return value

    async def changes_twice(self, *words: str) -> list[bool]:
        """Run a command twice, and return whether each run has changed something."""
        runs = [await asyncio.to_thread(ctl, self.daemon.unix, "--json", *words) for _ in range(2)]
        return [json.loads(done.stdout)["changed"] for done in runs]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def operator(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Operator]:
    directory = tmp_path_factory.mktemp("head")
    bus = PrivateBus(directory)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    systemd.install("chronyd.service", Spec())
    try:
        config = configure(directory)
        config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
        with started(config, bus=bus.address) as daemon:
            assert (await asyncio.to_thread(daemon.heard)) == {"READY": "1"}
            yield Operator(daemon)
    finally:
        await systemd.close()
        bus.stop()


async def test_services_are_started_and_restarted(operator: Operator) -> None:
    (row,) = (row for row in await operator.data("services", "ls", status=ExitStatus.OK) if row["name"] == "chronyd")
    assert row["status"] == "down"
    (done,) = await operator.data("services", "start", "chronyd")
    assert (done["status"], done["actions"][0]["result"]) == ("up", "done")
    await operator.data("services", "restart", "chronyd.service")
    assert "chronyd  up" in await operator.run("services")
    refused = await asyncio.to_thread(ctl, operator.daemon.unix, "services", "start", "nonesuch")
    assert refused.returncode == ExitStatus.USAGE
    assert "there is no service" in refused.stderr


async def test_files_are_removed_and_restored(operator: Operator) -> None:
    store = operator.daemon.config.parent / "store"
    for name in ("a.iso", "b.iso"):
        (store / name).write_bytes(b"x" * 1024)

    async def unused() -> dict[str, Any]:
        return {file["filename"]: file for file in (await operator.data("files", "unused"))["unused"]}

    await eventually(unused, lambda files: set(files) == {"a.iso", "b.iso"})  # once they are old enough
    assert await operator.data("files", "references") == []
    assert await operator.data("files", "missing") == []
    plan = await operator.data("files", "rm", "--force", "--dry-run")
    assert sorted(file["filename"] for file in plan["removed"]) == ["a.iso", "b.iso"]
    refused = await asyncio.to_thread(ctl, operator.daemon.unix, "files", "rm", "--yes")
    assert refused.returncode == ExitStatus.FAILED
    assert "--force" in refused.stderr
    assert "In the trash: 2 files" in await operator.run("files", "rm", "--force", "--yes")
    assert not list(store.glob("*.iso"))
    assert len(await operator.data("files", "trash")) == 2
    restored = await operator.data("files", "restore", "a.iso")
    assert (restored["kept"], restored["changed"], plan["changed"]) == ([], True, False)
    assert (store / "a.iso").read_bytes() == b"x" * 1024
    emptied = await operator.data("files", "empty-trash", "--yes")
    assert [file["filename"] for file in emptied["removed"]] == ["b.iso"]
    assert await operator.run("files", "trash") == "The trash is empty.\n"


@pytest.mark.root
async def test_the_database_is_checked_cleaned_and_restored(operator: Operator, tmp_path: Path) -> None:
    image = {"name": "compute", "content": {"filename": "gone.squashfs"}}
    async with client(operator.daemon.unix) as http, http.post("/images", json=image) as answer:
        assert answer.status == 201

    checked = await operator.data("database", "check", status=ExitStatus.DEGRADED)
    assert [found["target"] for found in checked["findings"]] == ["gone.squashfs"]
    backup = await operator.data("database", "backup")
    await operator.data("database", "clean", "--yes", "--timeout", "60")
    assert backup["name"] in [made["name"] for made in await operator.data("database", "backups")]
    assert (await operator.data("database", "restore", backup["name"], "--yes"))["name"] == backup["name"]
    elsewhere = Path(backup["path"]).rename(tmp_path / "of last week")
    assert (await operator.data("database", "restore", str(elsewhere), "--yes"))["name"] == "of last week"


@pytest.mark.root
async def test_records_are_saved_edited_and_loaded_and_a_restore_shows_the_way_back(operator, tmp_path):
    file = tmp_path / "records.json"
    assert (await operator.data("database", "save", str(file)))["records"]["head"] == 1
    assert file.stat().st_mode & 0o777 == 0o600
    await operator.run("database", "save", str(file), status=ExitStatus.USAGE)
    saved = json.loads(await operator.run("database", "save", "-"))
    saved["records"].append({"kind": "repo", "uid": "7" * 32, "body": {"name": "extras"}})
    file.write_text(json.dumps(saved), encoding="utf-8-sig")
    plan = await operator.data("database", "load", str(file), "--dry-run", shape="database load --dry-run")
    assert [step["name"] for step in plan["steps"]] == ["extras"]
    backup = (await operator.data("database", "load", str(file), "--yes"))["backup"]
    assert "Nothing to do" in await operator.run("database", "load", str(file))
    await operator.run("database", "load", backup["path"], status=ExitStatus.USAGE)

    await operator.data("database", "restore", backup["name"], "--dry-run", shape="database restore --dry-run")
    copy = tmp_path / "copy.db"
    copy.write_bytes(Path(backup["path"]).read_bytes())
    shown = await operator.run("database", "restore", str(copy), "--dry-run")
    assert shown.splitlines()[1].split() == ["remove", "repo", "extras", "-"]
    assert "Nothing to do" in await operator.run("database", "load", str(file))


async def test_the_printed_cas_verify_the_head(operator: Operator) -> None:
    """The printed CAs are enough, also with the strict rules that Python has by default."""
    trust = ssl.create_default_context(cadata=await operator.run("ca"))
    trust.verify_flags |= ssl.VERIFY_X509_STRICT
    port = operator.daemon.config.read_text().partition("listen = 127.0.0.1:")[2].split()[0]
    _, writer = await asyncio.open_connection(
        "127.0.0.1", int(port), ssl=trust, server_hostname=f"{UID}.heads.internal"
    )
    writer.close()
    await writer.wait_closed()


@pytest.mark.root
async def test_heads_tokens_and_configuration_are_shown(operator: Operator) -> None:
    config = str(operator.daemon.config)
    assert set(await operator.data("heads", "ls")) == {UID}
    assert set(await operator.data("heads", "show", "self")) == {UID}
    assert set(await operator.data("heads", "show", UID[:6])) == {UID}
    evicted = await operator.data("heads", "evict", "--down", shape="heads evict --down")
    assert evicted == {"removed": [], "kept": [], "changed": False}
    assert "BEGIN CERTIFICATE" in (await operator.data("ca"))[0]
    await operator.data("token", "make", "--lifespan", "5min", "--permissions", "HeadsRead")
    (token_id,) = await operator.data("token", "ls")
    assert [(await operator.data("token", "revoke", token_id))["changed"] for _ in range(2)] == [True, False]
    assert (await operator.data("heads", "maintenance", "self", "--for", "1h"))["changed"]
    assert await operator.changes_twice("heads", "maintenance", "self", "--end") == [True, False]
    finding = (await operator.data("status", status=ExitStatus.DEGRADED, shape="status"))["findings"][0]["id"]
    assert await operator.changes_twice("status", "--ignore", finding) == [True, False]
    assert await operator.changes_twice("status", "--unignore", finding) == [True, False]
    await operator.data("config", "check", "--config", config, status=ExitStatus.DEGRADED)
    await operator.data("status", status=ExitStatus.DEGRADED, shape="status")
    await operator.data("doctor", "--config", config, status=ExitStatus.DEGRADED, shape="doctor")
    for words in (["leave", "--yes"], ["database", "recover", "--yes"]):
        refused = await asyncio.to_thread(ctl, operator.daemon.unix, *words)
        assert refused.returncode == ExitStatus.FAILED
        assert refused.stderr.startswith("cw-headctl: cannot ")
