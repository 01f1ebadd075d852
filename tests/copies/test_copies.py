"""Files travel between three agents on loopback. Each has its own database, so a test writes each record thrice."""

import asyncio
import hashlib
import json
import random
import signal
import ssl
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack
from itertools import permutations
from pathlib import Path
from typing import Any
from uuid import uuid4

import aiohttp
import pytest
import pytest_asyncio

from agent.base.checksums import Checksum
from agent.files.upload_names import upload_name
from tests.support.agents.daemon import WITHOUT_SERVICES, Daemon, configure, ready, started
from tests.support.ctl.running import Done, ctl
from tests.support.ctl.terminal import at_terminal
from tests.support.scratch import find_large_place
from tests.support.waiting import eventually, wait_for
from tests.support.web.http import client

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.room]

MIB = 2**20
SETTINGS = (
    "[access]\naddresses = all\n[heartbeat]\nsuspect = 200s\ntimeout = 300s\n"
    "[files]\nmin_age = 1s\nreserve = 0\nfetch_rate = 0\n"
)
LONG = 90.0


class File:
    """Random content, and the reference to it."""

    def __init__(self, size: int = 300_000, name: str | None = None, algorithm: str | None = "sha256") -> None:
        self.content = random.randbytes(size)
        checksum = Checksum(algorithm, hashlib.new(algorithm, self.content).hexdigest()) if algorithm else None
        self.name = name or upload_name("compute", "content", uuid4().hex[:8], checksum)
        self.reference = {"filename": self.name, "size": size, "chksum": checksum and str(checksum)}

    def at(self, head: Daemon) -> Path:
        return head.directory / "store" / self.name

    def put(self, *heads: Daemon, damaged: bool = False) -> None:
        for head in heads:
            self._place(head, self.at(head), damaged=damaged)

    def put_into_trash(self, head: Daemon, slot: str = "0001", *, damaged: bool = False) -> None:
        self._place(head, head.directory / "store/.trash" / slot / self.name, damaged=damaged)

    def _place(self, head: Daemon, path: Path, *, damaged: bool) -> None:
        """The agent never sees a part of the file."""
        path.parent.mkdir(parents=True, exist_ok=True)
        (whole := head.directory / "next file").write_bytes(bytes([self.content[0] ^ damaged]) + self.content[1:])
        whole.rename(path)

    async def arrives(self, *heads: Daemon) -> None:
        await wait_for(lambda: all(self.at(head).exists() for head in heads), seconds=LONG)
        assert all(self.at(head).read_bytes() == self.content for head in heads)

    async def record(self, *heads: Daemon, image: str = "") -> None:
        for head in heads:
            name = image or f"image-{uuid4().hex[:8]}"
            if (await head.ask("PATCH", f"/image/{name}", {"content": self.reference}))[0] == 404:
                await head.data("POST", "/images", {"name": name, "content": self.reference})


async def start_heads(directory: Path, stack: ExitStack, count: int) -> list[Daemon]:
    """Start agents that know each other."""
    configs = [configure(directory / f"head{number}", number=number) for number in range(1, count + 1)]
    for config in configs:
        config.write_text(config.read_text().replace("[files]\n", SETTINGS))
    heads = [stack.enter_context(started(config, program=WITHOUT_SERVICES)) for config in configs]
    for head in heads:
        assert head.heard() == {"READY": "1"}, head.log
    for head, other in permutations(heads, 2):
        await head.know(other)
    return heads


def kill(head: Daemon) -> None:
    head.process.kill()
    head.process.wait()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster() -> AsyncIterator[list[Daemon]]:
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=find_large_place()))
        yield await start_heads(Path(directory), stack, 3)


@pytest_asyncio.fixture(loop_scope="module")
async def heads(cluster: list[Daemon]) -> AsyncIterator[list[Daemon]]:
    yield cluster
    for head in cluster:
        head.signal(signal.SIGCONT)
        for uid in await head.data("GET", "/images"):
            await head.data("DELETE", f"/image/{uid}")
        await configured(head, fetch_rate="0", reserve="0")
        await wait_for(lambda head=head: not parts(head), seconds=LONG)
        assert "raised an exception" not in head.log


async def configured(head: Daemon, **keys: str) -> None:
    lines = head.config.read_text().splitlines()
    new = [f"{key} = {keys[key]}" if (key := line.partition(" =")[0]) in keys else line for line in lines]
    if new != lines:
        head.config.write_text("\n".join(new) + "\n")
        head.signal(signal.SIGHUP)
        while "READY" not in await asyncio.to_thread(head.heard):
            pass


def parts(head: Daemon) -> list[Path]:
    return list((head.directory / "store").glob(".fetch-*"))


async def has_begun(head: Daemon) -> None:
    await wait_for(lambda: any(part.stat().st_size for part in parts(head)), seconds=LONG)


async def files(head: Daemon, *words: str) -> Done:
    return await asyncio.to_thread(ctl, head.unix, "files", *words)


async def outcomes(head: Daemon, *words: str) -> dict[str, Any]:
    return {file["filename"]: file for file in json.loads((await files(head, *words, "--json")).stdout)["files"]}


async def metric(head: Daemon, name: str) -> float:
    async with client(head.unix) as session, session.get("/metrics") as answer:
        lines = (await answer.text()).splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(f"clusterware_head_{name} "))


async def holders(head: Daemon, file: File) -> dict[str, Any]:
    async def look() -> dict[str, Any]:
        return (await head.ask("GET", "/images/holders"))[1]

    answer = await eventually(look, lambda seen: seen["meta"]["heads"][head.uid]["answered"], seconds=LONG)
    return next(one for one in answer["data"] if one["filename"] == file.name)


async def kept(head: Daemon) -> dict[str, str]:
    answer = (await head.ask("GET", "/head/files/unused"))[1]
    return {file["filename"]: file["reason"] for file in [*answer["meta"]["kept"], *answer["data"]]}


@pytest.mark.release
async def test_an_uploaded_file_arrives_everywhere_without_a_command(heads: list[Daemon]) -> None:
    one, two, three = heads
    file, copied = File(3 * MIB + 5), File(name="copied.img")
    file.put(one)
    copied.put(one)
    await copied.record(*heads)
    await file.record(two, three, one)  # The source may be the last to learn of the record.
    await file.arrives(two, three)
    assert file.at(two).stat().st_mode & 0o777 == 0o644
    await wait_for(lambda: "File fetched" in two.log)
    assert not copied.at(two).exists()


@pytest.mark.release
async def test_sync_fetches_other_files_once(heads: list[Daemon]) -> None:
    one, two, _ = heads
    wanted = [File(name="a b/c&d/é%20.img"), File(name="old", algorithm="sha1"), File(name="bare", algorithm=None)]
    for file in wanted:
        file.put(one)
        await file.record(one, two)
    assert "3 files would be fetched" in (await files(two, "sync", "--dry-run")).stdout
    assert not wanted[0].at(two).exists()
    first = await asyncio.to_thread(ctl, one.unix, "--head", two.uid, "files", "sync", "--json")
    assert (first.returncode, json.loads(first.stdout)["changed"]) == (0, True), first
    assert [file.at(two).read_bytes() for file in wanted] == [file.content for file in wanted]
    again = await files(two, "sync", "--json")
    assert (again.returncode, json.loads(again.stdout)["changed"]) == (0, False)
    assert (await files(two, "verify")).stdout == "3 files: 2 intact, 1 without a recorded checksum.\n"


@pytest.mark.release
async def test_sync_says_why_no_head_can_send_a_file(heads: list[Daemon]) -> None:
    one, two, three = heads
    file = File(name="nowhere.img")
    await file.record(one, two)
    done = await files(two, "sync")
    assert done.returncode == 3
    assert f"head {one.uid}: it does not have the file" in done.stdout
    assert f"head {three.uid}: none of its objects names the file" in done.stdout
    assert (await files(two, "sync", "other.img")).stderr.count("no object names other.img") == 1
    assert (await files(two, "sync", "--rate", "5")).returncode == 2


@pytest.mark.release
async def test_a_directory_does_not_stop_a_sync(heads: list[Daemon]) -> None:
    one, two, _ = heads
    file = File(name="beside.img")
    file.put(one)
    await file.record(one, two)
    (one.directory / "store/repo").mkdir()
    for head in (one, two):
        await head.data("POST", "/repos", {"name": "local", "urls": [f"file://{head.directory}/store/repo/"]})
    result = await outcomes(two, "sync")
    for head in (one, two):
        await head.data("DELETE", "/repo/local")
    assert result[file.name]["action"] == "fetched"
    assert "a directory. Copy it with rsync" in result["repo/"]["reason"]


async def test_a_repair_asks_and_keeps_the_displaced_file(heads: list[Daemon]) -> None:
    one, two, _ = heads
    file = File(name="sub/repair.img")
    file.put(one)
    file.put(two, damaged=True)
    differing = file.at(two).read_bytes()
    await file.record(one, two)
    verified = await files(two, "verify")
    assert (verified.returncode, "its checksum is not the recorded one" in verified.stdout) == (3, True)
    file.at(two).chmod(0o640)
    assert (await holders(two, file))["damaged"] == [two.uid]
    assert [(await files(two, "sync", *words)).returncode for words in ([], ["--no-repair"])] == [2, 3]
    assert file.at(two).read_bytes() == differing

    assert (await outcomes(two, "sync", "--yes"))[file.name]["action"] == "repaired"
    assert file.at(two).read_bytes() == file.content
    assert [path.read_bytes() for path in two.directory.glob("store/.trash/*/sub%2Frepair.img")] == [differing]
    assert (await holders(two, file))["damaged"] == []


async def test_a_file_that_differs_stays_without_a_good_copy_or_a_checksum(heads: list[Daemon]) -> None:
    one, two, _ = heads
    file, bare = File(name="both.img"), File(name="short.img", algorithm=None)
    file.put(one, two, damaged=True)
    bare.put(one)
    bare.at(two).write_bytes(b"short")
    await file.record(one, two)
    await bare.record(one, two)
    result = await outcomes(two, "sync", "--yes")
    assert (result[file.name]["cause"], result[bare.name]["cause"]) == ("no-source", "no-checksum")
    assert f"head {one.uid}: its copy is damaged" in result[file.name]["reason"]
    assert (file.at(two).exists(), bare.at(two).read_bytes()) == (True, b"short")
    assert (await holders(one, file))["damaged"] == [one.uid]  # The source has learnt of it.
    file.put(one)
    await eventually(lambda: holders(one, file), lambda seen: seen["present"] == [one.uid], seconds=LONG)


async def test_a_copy_that_is_too_long_does_not_count_as_whole(heads: list[Daemon]) -> None:
    _, two, _ = heads
    file = File(name="long.img")
    file.at(two).write_bytes(file.content + b"more")
    await file.record(two)
    await eventually(lambda: holders(two, file), lambda seen: seen["damaged"] == [two.uid], seconds=LONG)


@pytest.mark.release
async def test_a_damaged_copy_that_is_in_use_is_replaced_later_without_a_second_transfer(heads: list[Daemon]) -> None:
    one, two, _ = heads
    file = File(name="mounted.img")
    file.put(one)
    file.put(two, damaged=True)
    await file.record(one, two)
    with file.at(two).open("rb"):
        assert (await outcomes(two, "sync", "--yes"))[file.name]["reason"] == "the damaged copy is in use"
    received = await metric(two, "files_fetched_bytes_total")
    assert (await outcomes(two, "sync", "--yes"))[file.name]["action"] == "repaired"
    assert await metric(two, "files_fetched_bytes_total") == received


async def test_another_source_follows_a_damaged_one(heads: list[Daemon]) -> None:
    one, two, three = heads
    file = File()
    file.put(one, damaged=True)
    await file.record(one, three)
    await wait_for(lambda: any(file.name in line and "differs" in line for line in one.log.splitlines()), seconds=LONG)
    assert not file.at(three).exists()
    file.put(two)
    await file.record(two)
    await file.arrives(three)


@pytest.mark.release
async def test_a_file_comes_from_the_own_trash(heads: list[Daemon]) -> None:
    one, two, _ = heads
    good, bad = File(name="trashed.img"), File(name="spoilt.img")
    bad.put(one)
    await wait_for((two.directory / "store/.trash/0001").exists)
    good.put_into_trash(two)
    bad.put_into_trash(two, damaged=True)
    await good.record(two)
    await bad.record(one, two)
    assert (await files(two, "sync", "--yes")).returncode == 0
    assert [file.at(two).read_bytes() for file in (good, bad)] == [good.content, bad.content]


@pytest.mark.release
async def test_a_repair_uses_each_place_with_the_right_bytes(heads: list[Daemon]) -> None:
    one, two, three = heads
    mine, theirs, twin = File(name="mine.img"), File(name="theirs.img"), File(name="twin.img")
    twin.put(three)
    await twin.record(three)
    assert (await outcomes(three, "verify"))[twin.name]["state"] == "intact"
    twin.name = twin.reference["filename"] = "same-bytes.img"
    for file in (mine, theirs, twin):
        file.put(*heads, damaged=True)
        await file.record(*heads)
    for file, head in ((mine, two), (theirs, one)):
        file.put_into_trash(head)
        file.put_into_trash(head, "0002", damaged=True)
    result = await outcomes(two, "sync", "--yes")
    assert [result[file.name]["source"] for file in (mine, theirs, twin)] == [two.uid, one.uid, three.uid]
    assert all(file.at(two).read_bytes() == file.content for file in (mine, theirs, twin))


@pytest.mark.release
async def test_a_kernel_does_not_wait_for_an_unused_image_in_transfer(heads: list[Daemon]) -> None:
    one, two, _ = heads
    await configured(two, fetch_rate="64K")
    image, kernel = File(16 * MIB), File(1000)
    image.put(one)
    kernel.put(one)
    await image.record(one, two)
    await eventually(lambda: _progress(two), lambda seen: 0 < seen["remaining"] < len(image.content), seconds=LONG)
    for head in (one, two):
        await head.data("POST", "/bootconfigs", {"name": "node", "kernel": kernel.reference})
    await kernel.arrives(two)
    assert not image.at(two).exists()
    await configured(two, fetch_rate="0")
    await image.arrives(two)
    for head in (one, two):
        await head.data("DELETE", "/bootconfig/node")


async def test_only_a_head_with_its_certificate_gets_files_and_only_regular_ones(heads: list[Daemon]) -> None:
    one, two, _ = heads
    secret = File(name="secret.img", algorithm=None)
    (one.directory / "outside").write_bytes(secret.content)
    secret.at(one).symlink_to(one.directory / "outside")
    await secret.record(one, two)
    assert (await outcomes(two, "sync"))[secret.name]["cause"] == "no-source"

    path = f"/head/files/content?filename={secret.name}"
    assert (await one.ask("GET", path))[1]["code"] == "heads-only"
    context = ssl.create_default_context(cadata=(await one.heads())[one.uid]["ca_pem"])
    context.check_hostname = False
    async with aiohttp.ClientSession() as session, session.get(one.url + path, ssl=context) as answer:
        assert answer.status == 403


@pytest.mark.release
@pytest.mark.leases
async def test_the_reserve_stops_a_fetch_and_the_replaced_file_stays(heads: list[Daemon]) -> None:
    one, two, _ = heads
    old, new = File(), File()
    old.put(one)
    await old.record(one, two, image="compute")
    await old.arrives(two)
    # The test has put the file there. It stays the site's unless the head sees it while an object names it.
    assert (await outcomes(one, "verify"))[old.name]["state"] == "intact"
    await configured(two, reserve="100%")
    new.put(one)
    await new.record(one, two, image="compute")
    assert (await outcomes(two, "sync"))[new.name]["cause"] == "no-space"
    await eventually(lambda: kept(one), lambda reasons: reasons[old.name] == "unreferenced", seconds=LONG)
    assert f"until this head has a verified copy of {new.name}" in (await kept(two))[old.name]

    await configured(two, reserve="0")
    assert (await files(two, "sync")).returncode == 0
    await eventually(lambda: kept(two), lambda reasons: reasons[old.name] == "unreferenced", seconds=LONG)


@pytest.mark.release
async def test_a_transfer_ends_with_its_record(heads: list[Daemon]) -> None:
    one, two, _ = heads
    await configured(two, fetch_rate="64K")
    first, second = File(16 * MIB), File(1000)
    first.put(one)
    await first.record(one, two, image="compute")
    await eventually(lambda: _progress(two), lambda seen: seen["remaining"] > 0, seconds=LONG)
    assert (await holders(two, first))["fetching"] == [two.uid]
    second.put(one)
    await second.record(one, two, image="compute")
    await second.arrives(two)
    await wait_for(lambda: not parts(two), seconds=LONG)
    assert not first.at(two).exists()


async def test_a_copy_that_appears_during_a_transfer_is_left_alone(heads: list[Daemon]) -> None:
    """So it is if two heads share a directory."""
    one, two, _ = heads
    await configured(two, fetch_rate="256K")
    file = File(32 * MIB)
    file.put(one)
    await file.record(one, two)
    await wait_for(lambda: parts(two), seconds=LONG)
    file.put(two)
    inode = file.at(two).stat().st_ino
    await configured(two, fetch_rate="0")
    await wait_for(lambda: not parts(two), seconds=LONG)
    assert file.at(two).stat().st_ino == inode
    assert (await outcomes(two, "verify"))[file.name]["state"] == "intact"


async def _progress(head: Daemon) -> dict[str, float]:
    return {"remaining": await metric(head, "files_fetch_remaining_bytes")}


@pytest.mark.release
@pytest.mark.asyncio(loop_scope="function")
@pytest.mark.parametrize("is_part_spoilt", [False, True])
@pytest.mark.leases
async def test_a_killed_head_continues_and_keeps_the_replaced_file(tmp_path: Path, *, is_part_spoilt: bool) -> None:
    with ExitStack() as stack:
        one, two = await start_heads(tmp_path, stack, 2)
        old, new, rotten = File(), File(64 * MIB), File(name="rotten.img")
        old.put(one)
        new.put(one)
        rotten.put(two, damaged=True)
        await rotten.record(two)
        await old.record(one, two, image="compute")
        await old.arrives(two)
        assert (await files(two, "verify")).returncode == 3
        await configured(two, fetch_rate="512K")
        await new.record(one, two, image="compute")
        await has_begun(two)
        kill(two)
        (part,) = parts(two)
        had = part.stat().st_size
        if is_part_spoilt:
            with part.open("r+b") as opened:
                opened.write(bytes(4096))

        two = stack.enter_context(ready(two.config))
        assert f"verified copy of {new.name}" in (await kept(two))[old.name]
        assert (await holders(two, rotten))["damaged"] == [two.uid]
        await configured(two, fetch_rate="0")
        await new.arrives(two)
        assert await metric(two, "files_fetched_bytes_total") == (2 if is_part_spoilt else 1) * len(new.content) - had


@pytest.mark.release
async def test_another_source_continues_when_one_stalls(heads: list[Daemon]) -> None:
    one, two, three = heads
    await configured(three, fetch_rate="512K")
    file = File(64 * MIB)
    file.put(one)
    received = await metric(three, "files_fetched_bytes_total")
    await file.record(one, three)
    await has_begun(three)
    file.put(two)
    await file.record(two)
    one.signal(signal.SIGSTOP)  # Its kernel still acknowledges everything.
    result = (await outcomes(three, "sync", "--rate", "0"))[file.name]  # It lifts the limit of the running transfer.
    assert (result["state"], result["action"]) == ("intact", "fetched")
    assert "it has stalled" in three.log
    assert await metric(three, "files_fetched_bytes_total") == received + len(file.content)


@pytest.mark.release
async def test_ctrl_c_ends_a_sync_and_the_next_one_continues(heads: list[Daemon]) -> None:
    one, two, _ = heads
    file = File(64 * MIB, name="large.img")
    file.put(one)
    await file.record(one, two)
    received = await metric(two, "files_fetched_bytes_total")
    with at_terminal(two.unix, "files", "sync", "--rate", "512K") as session:
        await asyncio.to_thread(session.expect, "fetch large.img")
        await has_begun(two)
        session.interrupt()
        assert await asyncio.to_thread(session.wait) != 0
    await eventually(lambda: _progress(two), lambda seen: not seen["remaining"], seconds=LONG)
    (part,) = parts(two)
    assert "The next attempt continues it" in (await kept(two))[part.name]
    assert (await files(two, "sync")).returncode == 0
    assert file.at(two).read_bytes() == file.content
    assert await metric(two, "files_fetched_bytes_total") <= received + len(file.content) + MIB
