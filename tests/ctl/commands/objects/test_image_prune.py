"""cw-headctl images ls, prune and restore, and files usage and restore, against a whole agent and a platform."""

import json
import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from tests.support.agents.local_head import LocalHead
from tests.support.agents.local_platform import local_platform
from tests.support.ctl.running import ctl
from tests.support.ctl.scripted_agent import ok, refused, scripted
from tests.support.fakes.platform_server import from_objects
from tests.support.logs import log_lines
from tests.support.waiting import eventually

FILES = "[files]\nmin_age = 1s\n"
THEIRS = "p" * 32
PLATFORM = {
    "images": {THEIRS: {"name": "theirs", "content": {"filename": "theirs.img"}}},
    "bootconfigs": {"b" * 32: {"name": "stock", "image": "ours", "kernel": {"filename": "vmlinuz"}}},
    "repos": {"r" * 32: {"name": "dvd", "iso": {"filename": "dvd.iso"}}},
}
OLD = "it's old"


async def platform(request: web.Request) -> web.StreamResponse:
    return from_objects(request, PLATFORM)


async def run(head: LocalHead, *words: str, status: int = 0) -> str:
    done = await head.ctl(*words)
    assert done.returncode == status, done
    return done.stdout


async def data(head: LocalHead, *words: str) -> Any:
    return json.loads(await run(head, "--json", *words))


def printed(text: str, start: str) -> list[str]:
    """The arguments of a command at the end of a line."""
    (command,) = re.findall(f"cw-headctl ({start}.*)", text)
    return shlex.split(command)


def rows(text: str) -> dict[str, list[str]]:
    return {cells[0]: cells[1:] for line in text.splitlines() if len(cells := re.split(" {2,}", line)) > 1}


async def remove(head: LocalHead, filename: str) -> None:
    await eventually(head.unused, lambda files: filename in files)
    await run(head, "files", "rm", "--yes", "--force", filename)


@pytest.mark.release
async def test_from_the_list_to_the_prune_and_back(tmp_path: Path) -> None:
    async with local_platform(tmp_path, platform) as keys, LocalHead(tmp_path, settings=FILES + keys).running() as head:
        for name in ("theirs.img", "vmlinuz", "dvd.iso", "new.img", "old.img", "a.tar", "b.tar"):
            (head.store / name).write_bytes(bytes(4096))
        await head.answer("POST", "/images", {"name": OLD, "content": {"filename": "old.img"}})
        new = {"name": "new", "content": {"filename": "new.img"}, "description": "from a.tar and b.tar"}
        await head.answer("POST", "/images", new)
        await head.answer("POST", "/images", {"name": "ours"})
        await head.answer("POST", "/bootconfigs", {"name": "former", "image": OLD})
        await head.answer("DELETE", "/bootconfig/former")
        await head.answer("POST", "/bootconfigs", {"name": "compute", "image": "new"})

        listed = rows(await run(head, "images"))
        assert listed["NAME"] == ["SIZE", "AGE", "USED BY", "COPIES"]
        assert (listed["new"][0], *listed["new"][2:]) == ("4.0 KiB", "compute", "1 of 1")
        assert listed["theirs (platform)"][2].startswith("unused for ")
        text = await run(head, "images", "ls", "--unused")
        assert list(rows(text)) == ["NAME", OLD, "theirs (platform)"]
        assert f"cw-imgctl -i {THEIRS} delete" in text
        assert "Nothing to prune" in await run(head, *printed(text, "images prune"))
        usage = rows(await run(head, "files", "usage"))
        assert [usage[name][:2] for name in ("booted", "unused images")] == [["2", "8.0 KiB"]] * 2
        kept = "Kept a.tar and 1 more, 8.0 KiB: only text keeps it: the field description of image new"
        assert kept in await run(head, "files", "unused")

        await run(head, "images", "prune", "--older-than", "3M", status=2)
        await run(head, "images", "prune", "--older-than", "30", "--yes", status=2)  # Days, or seconds?
        await run(head, "images", "prune", "--older-than", "0", status=2)  # No terminal, and no --yes.
        plan = await data(head, "images", "prune", "--older-than", "0", "--dry-run")
        assert ([image["name"] for image in plan["images"]], plan["changed"]) == ([OLD], False)
        with log_lines() as lines:
            text = await run(head, "images", "prune", "--older-than", "0", "--yes")
        assert "cannot be removed for 1 s" in text
        assert (await data(head, "images", "prune", "--older-than", "0", "--yes"))["changed"] is False
        assert "Image pruned" in [line["event"] for line in lines]

        await remove(head, "old.img")
        for typed in ("old.img", str(head.store / "old.img")):
            refusal = await head.ctl("images", "set", "new", "--content", typed)
            assert printed(refusal.stderr, "files restore") == ["files", "restore", "--", "old.img"]
        undo = printed(text, "images restore")
        assert await run(head, *undo) == f"Restored image {OLD}\nRestored old.img from the trash\n"
        assert (await data(head, *undo))["changed"] is False
        assert rows(await run(head, "images"))[OLD][0] == "4.0 KiB"

        assert "boot configuration stock boots it" in (await head.ctl("images", "rm", "ours", "--yes")).stderr
        assert "cw-bootctl" in await run(head, "bootconfigs")
        assert "cw-clusterctl repos" in await run(head, "repos")

        name = "-two copies"
        for content in ("first", "second"):
            (head.store / name).write_text(content)
            await eventually(head.unused, lambda files: name in files)
            await head.answer("POST", "/head/files/remove", {"filenames": [name]})
        assert "is in slot 0001, 0002" in (await head.ctl("files", "restore", "--slot", "9", "--", name)).stderr
        text = await run(head, *printed(await run(head, "files", "trash"), "files restore"))
        assert (head.store / name).read_text() == "first"
        assert "in slot 0002" in text


def test_the_own_images_are_listed_although_their_use_is_not_known(tmp_path: Path) -> None:
    images = ok({"a" * 32: {"name": "compute", "content": {"filename": "a.img", "size": 2048}}})
    refusal = refused(503, "away", "unavailable")
    answers = {"GET /images": images, "GET /images/usage": refusal, "GET /images/holders": refusal}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "images")
    assert (done.returncode, rows(done.stdout)["compute"]) == (3, ["2.0 KiB", "-", "unknown", "unknown"])
    assert "Warning: cannot determine which images are used" in done.stdout
