"""Input as people write it, through the command and the API of a real daemon."""

import asyncio
import json
import signal

import pytest
import pytest_asyncio

from agent.ctl.display.errors import ExitStatus
from tests.ctl.json_shapes import documented_shapes, find_mismatches
from tests.support.agents.daemon import configure, started
from tests.support.ctl.running import ctl
from tests.support.keys.ssh import pair
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Spec
from tests.support.waiting import eventually
from tests.support.web.http import client

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.release]

DASHED = "3F2A9C0E-5B7D-4E1F-8A6B-2C4D9E0F1A3B"
PLAIN = DASHED.replace("-", "").lower()
SETTINGS = """
[Files]
MIN_AGE = "1 second"  # short, for tests
keep = rescue*; Rocky 9.iso, {store}/isos/kept.iso, live.img, memtset*
unsearched = mirorr, memtset*
[services]
patterns = [httpd, chronyd, htpd]
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def daemon(tmp_path_factory):
    directory = tmp_path_factory.mktemp("head")
    bus = PrivateBus(directory)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    for name in ("httpd", "chronyd"):
        systemd.install(f"{name}.service", Spec())
    config = configure(directory, SETTINGS.format(store=directory / "store"))
    (directory / "store/isos").mkdir()
    for name in ("rescue.iso", "Rocky 9.iso", "isos/kept.iso", "live.img", "old.iso", "isos/old.iso"):
        (directory / "store" / name).write_bytes(b"\0")
    try:
        with started(config, bus=bus.address) as daemon:
            assert await asyncio.to_thread(daemon.heard) == {"READY": "1"}
            await post(daemon, "/images", {"name": "live", "content": {"filename": "live.img"}})
            await eventually(lambda: data(daemon, "files", "unused"), lambda found: len(found["unused"]) >= 2)
            yield daemon
    finally:
        await systemd.close()
        bus.stop()


async def run(daemon, *words):
    return await asyncio.to_thread(ctl, daemon.unix, *words)


async def data(daemon, *words):
    return json.loads((await run(daemon, "--json", *words)).stdout)


async def ask(daemon, method, path, body=None):
    async with client(daemon.unix) as http, http.request(method, path, data=body) as response:
        answer = await response.json()
    assert answer["success"], answer
    return answer["data"]


async def post(daemon, path, body):
    return await ask(daemon, "POST", path, json.dumps(body).encode("utf-8-sig"))


async def mistyped(daemon):
    findings = (await data(daemon, "doctor"))["findings"]
    return {one["subject"] for one in findings if one["check"] in ("files to keep", "service patterns")}


async def test_kept_files_stay_and_a_mistyped_pattern_is_shown_before_the_question(daemon):
    assert {file["filename"] for file in (await data(daemon, "files", "unused"))["unused"]} == {
        "old.iso",
        "isos/old.iso",
    }
    assert await mistyped(daemon) == {"memtset*", "mirorr", "htpd"}
    asked = await run(daemon, "files", "rm", "--force")
    assert "`memtset*` of [files] keep matches no file" in asked.stdout + asked.stderr
    assert (daemon.config.parent / "store/old.iso").exists()


async def test_a_file_can_be_named_by_its_path(daemon, monkeypatch):
    store = daemon.config.parent / "store"

    async def planned(name):
        return [
            file["filename"] for file in (await data(daemon, "files", "rm", "--dry-run", "--force", name))["removed"]
        ]

    assert await planned("./old.iso") == await planned(f"{store}//old.iso") == ["old.iso"]
    assert await planned("/elsewhere/old.iso") == []
    assert (await run(daemon, "files", "rm", "--yes", f"{store}/rescue.iso")).returncode == ExitStatus.DEGRADED
    assert [use["name"] for use in await data(daemon, "files", "references", "./live.img")] == ["live"]
    monkeypatch.chdir(store / "isos")
    assert await planned("./old.iso") == ["isos/old.iso"]
    await run(daemon, "files", "rm", "--force", "--yes", "./old.iso")
    restored = await data(daemon, "files", "restore", f"{store}/isos/old.iso")
    assert [file["filename"] for file in restored["restored"]] == ["isos/old.iso"]


async def test_services_take_lists_durations_and_repeated_actions(daemon):
    started_now = await data(daemon, "--timeout", "1min 30s", "services", "start", "httpd,chronyd")
    assert [(one["name"], one["status"]) for one in started_now] == [("httpd", "up"), ("chronyd", "up")]
    (result,) = await post(daemon, "/head/services", {"status": "Start, Stop, Start", "services": ["httpd"]})
    assert ([step["action"] for step in result["actions"]], result["status"]) == (["start", "stop", "start"], "up")
    assert list(await data(daemon, "services", "pause", "httpd", "--for", "1h30m")) == ["httpd"]
    assert "minutes or months" in (await run(daemon, "services", "pause", "httpd", "--for", "5M")).stderr


async def test_a_uid_can_be_written_as_uuidgen_prints_it_and_a_name_wins(daemon):
    await post(daemon, "/heads", {"uid": DASHED, "ssh_public": pair("ed25519").public, "url": "https://127.0.0.1:1/"})
    assert (await ask(daemon, "GET", f"/head/{DASHED}"))[PLAIN]["url"] == "https://127.0.0.1:1"
    assert PLAIN in (await run(daemon, "heads", "show", DASHED)).stdout
    assert await ask(daemon, "DELETE", f"/head/{DASHED}") == PLAIN
    await post(daemon, "/images", {"uid": DASHED, "name": "by-uid"})
    assert list(await ask(daemon, "GET", f"/image/{DASHED}")) == [PLAIN]
    await post(daemon, "/bootconfigs", {"name": "boot", "image": DASHED})
    assert [one["image"] for one in (await ask(daemon, "GET", "/bootconfig/boot")).values()] == [PLAIN]
    await post(daemon, "/images", {"name": DASHED})
    assert [one["name"] for one in (await ask(daemon, "GET", f"/image/{DASHED}")).values()] == [DASHED]


async def test_config_show_has_the_values_in_force_and_a_reload_changes_them(daemon):
    def setting(shown, key):
        return next((one["value"], one["origin"]) for one in shown["settings"] if one["key"] == key)

    line = daemon.config.read_text().splitlines().index('MIN_AGE = "1 second"  # short, for tests') + 1
    daemon.config.write_text(daemon.config.read_text().replace("1 second", "2 hours").replace("memtset*", "tpyo"))
    shown = await data(daemon, "config", "show")
    assert find_mismatches(documented_shapes()["config show"], shown) == []
    assert (shown["in_force"], setting(shown, "min_age")) == (True, ("1s", f"{daemon.config}:{line}"))
    assert setting(shown, "trash_ttl") == ("1w", "default")
    written = await data(daemon, "config", "show", "--config", str(daemon.config))
    assert (written["in_force"], setting(written, "min_age")[0]) == (False, "2h")
    daemon.signal(signal.SIGHUP)
    await eventually(lambda: data(daemon, "config", "show"), lambda now: setting(now, "min_age")[0] == "2h")
    await eventually(lambda: mistyped(daemon), lambda found: found == {"tpyo", "mirorr", "htpd"})
