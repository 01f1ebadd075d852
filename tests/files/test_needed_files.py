"""A change says what it breaks, the needed file stays, and the status tells the truth. With a complete agent."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from agent.ctl.display.errors import ExitStatus
from tests.support.agents.image_site import image_site
from tests.support.agents.local_head import LocalHead
from tests.support.agents.local_platform import local_platform
from tests.support.fakes.platform_server import from_objects

FILES = "[files]\nmin_age = 1s\n"
FILE_CHECKS = ("missing files", "incomplete files", "missing objects")


@pytest.fixture
async def head(tmp_path: Path) -> AsyncIterator[LocalHead]:
    """The boot configuration `boot` boots the image `compute`."""
    async with LocalHead(tmp_path, settings=FILES).running() as made:
        for name in ("root.img", "vmlinuz"):
            (made.store / name).write_bytes(b"12345\0")
        await made.ask("POST", "/images", {"name": "compute", "content": {"filename": "root.img", "size": 6}})
        await made.ask("POST", "/bootconfigs", {"name": "boot", "image": "compute", "kernel": {"filename": "vmlinuz"}})
        yield made


async def unused_after_min_age(head: LocalHead) -> set[str]:
    """Return the unused files once a file that is written now is among them."""
    await head.unused()
    (head.store / "clock").write_text("tick")
    async with asyncio.timeout(30):
        while "clock" not in await head.unused():  # noqa: ASYNC110  Nothing signals an age.
            await asyncio.sleep(0.2)
    return await head.unused() - {"clock"}  # The last search may have read the references before they were so old.


async def failures(head: LocalHead) -> dict[str, str]:
    """Return what `status` says about needed files, by check."""
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    return {one["check"]: one["detail"] for one in findings if one["check"] in FILE_CHECKS and one["level"] != "ok"}


async def warnings(head: LocalHead, method: str, path: str, body: Any = None) -> str:
    return " ".join((await head.answer(method, path, body)).get("meta", {}).get("warnings", ()))


async def test_a_removal_is_refused_if_its_body_asks_for_less(head: LocalHead) -> None:
    (head.store / "old.iso").write_bytes(b"\0")
    assert await unused_after_min_age(head) == {"old.iso"}
    for path in ("/head/files/unused?force=1", "/head/files/unused?force=1&scope=cluster", "/head/files/trash"):
        for body in ({"dry_run": True}, "dry-run=1", {"filenames": ["clock"]}):
            assert "reads no body" in (await head.answer("DELETE", path, body, status=422))["reason"]
    assert "old.iso" in await head.unused()
    await head.answer("DELETE", "/head/files/unused?force=1", {"dry_run": False, "why": "cleanup"})
    assert not (head.store / "old.iso").exists()


@pytest.mark.release
async def test_a_deleted_image_that_is_booted_keeps_its_file_and_fails_the_status(head: LocalHead) -> None:
    assert await failures(head) == {}
    assert "boot configuration boot still boots it" in await warnings(head, "DELETE", "/image/compute")
    assert (await failures(head))["missing objects"].startswith("boot names image ")
    assert (await head.ctl("files", "missing")).returncode == ExitStatus.DEGRADED
    assert await unused_after_min_age(head) == set()
    assert "which boot configuration boot still names" in (await head.ctl("files", "unused")).stdout
    plan = (await head.answer("POST", "/database/clean"))["data"]
    assert [finding["reason"] for finding in plan["findings"]] == ["there is no such image"]
    assert await head.unused() == {"clock"}


@pytest.mark.release
async def test_the_status_tells_when_a_kickstart_file_downloads_a_deleted_image(head: LocalHead) -> None:
    (head.store / "node.ks").write_text("liveimg --url=http://h/image/gone/content")
    await head.answer("PATCH", "/bootconfig/boot", {"cmdline": "inst.ks=http://h/pxe/node.ks"})
    assert "boot names image gone in node.ks" in " ".join((await head.ctl("status")).stdout.split())


@pytest.mark.release
async def test_a_change_that_breaks_something_says_so(head: LocalHead) -> None:
    assert await warnings(head, "PATCH", "/image/compute", {"name": "node", "description": "renamed"}) == ""
    await head.answer("POST", "/repos", {"name": "rocky"})
    cmdline = "inst.repo=http://h/api/v1/repo/{}/content/ root=live:http://h/api/v1/image/node"
    assert "repository alma" in await warnings(head, "PATCH", "/bootconfig/boot", {"cmdline": cmdline.format("alma")})
    assert await warnings(head, "PATCH", "/bootconfig/boot", {"cmdline": cmdline.format("rocky")}) == ""
    assert "boots it by the old name" in await warnings(head, "PATCH", "/image/node", {"name": "compute"})
    assert "boot configuration boot" in await warnings(head, "DELETE", "/repo/rocky")
    assert (await failures(head))["missing objects"] == (
        "boot names image node, which does not exist, boot names repository rocky, which does not exist"
    )

    assert "has no file any more" in await warnings(head, "PUT", "/image/compute", {"name": "compute"})
    assert await unused_after_min_age(head) == set()
    assert "typo.img is not in" in await warnings(
        head, "PATCH", "/image/compute", {"content": {"filename": "typo.img"}}
    )
    assert "has no kernel any more" in await warnings(head, "PUT", "/bootconfig/boot", {"name": "boot"})


@pytest.mark.release
async def test_the_status_sees_a_damaged_store_without_a_scan(head: LocalHead) -> None:
    assert await failures(head) == {}
    (head.store / "root.img").write_bytes(b"12")
    (head.store / "vmlinuz").write_bytes(b"")
    assert (await failures(head))["incomplete files"].startswith("root.img has only 2 of its 6 bytes, vmlinuz is empty")
    done = await head.ctl("files", "missing")
    assert (done.returncode, "Every file" in done.stdout) == (ExitStatus.DEGRADED, False)
    assert "Incomplete: root.img has only 2 of its 6 bytes." in done.stdout
    assert len((await head.answer("GET", "/database/clean"))["data"]["findings"]) == 2

    (head.store / "root.img").unlink()
    assert (await failures(head))["missing files"].startswith("root.img is missing")
    (head.store / "vmlinuz").unlink()
    assert "Is the store's file system mounted?" in (await failures(head))["missing files"]
    for name in ("root.img", "vmlinuz"):
        (head.store / name).write_bytes(b"12345\0")
    assert await failures(head) == {}


@pytest.mark.release
async def test_the_references_show_the_chain_of_text_files(head: LocalHead, tmp_path: Path) -> None:
    (head.store / "menu.ipxe").write_text("#!ipxe\nkernel vmlinuz inst.ks=http://head1/storage/ks/node.ks\n")
    (tmp_path / "node.ks").write_text("liveimg --url=http://head1/storage/live.img\n", "utf-16")
    (head.store / "ks").symlink_to(tmp_path)
    (head.store / "live.img").write_bytes(b"hsqs\0")
    await head.answer("PATCH", "/bootconfig/boot", {"cmdline": "script=http://head1/storage/menu.ipxe"})
    assert await unused_after_min_age(head) == set()
    for named in (["live.img"], []):
        rows = [" ".join(line.split()) for line in (await head.ctl("files", "references", *named)).stdout.splitlines()]
        assert "live.img bootconfig boot cmdline -> menu.ipxe -> ks/node.ks" in rows

    (tmp_path / "node.ks").write_text("liveimg --url=http://head1/storage/next.img\n", "utf-16")
    assert await head.unused() == {"clock"}
    assert await unused_after_min_age(head) == {"live.img"}


@pytest.mark.release
async def test_guessed_references_are_listed_and_marked(head: LocalHead) -> None:
    (head.store / "attic").mkdir()
    (head.store / "node.ks").write_text("# tools.tar\ncurl http://head1/tools.tar $distro.img\n# spare.iso old.ks\n")
    (head.store / "old.ks").write_text("curl http://head1/old.tar\n")
    for name in ("tools.tar", "attic/tools.tar", "spare.iso", "old.tar", "rocky.img"):
        (head.store / name).write_bytes(b"\0")
    await head.answer("PATCH", "/bootconfig/boot", {"cmdline": "inst.ks=http://head1/node.ks"})

    listed = {one["filename"]: one.get("guess") for one in await head.data("GET", "/head/files/references")}

    guessed = dict.fromkeys(("attic/tools.tar", "spare.iso", "old.ks", "old.tar"), True)
    assert listed == dict.fromkeys(("root.img", "vmlinuz", "tools.tar", "node.ks")) | guessed
    for name, guess in (("tools.tar", None), ("old.tar", True), ("rocky.img", True)):
        assert [one.get("guess") for one in await head.data("GET", f"/head/files/references?filename={name}")] == [
            guess
        ]
    rows = [" ".join(line.split()) for line in (await head.ctl("files", "references")).stdout.splitlines()]
    assert rows[0] == "FILE OBJECT FIELD GUESS"
    assert "spare.iso bootconfig boot cmdline -> node.ks yes" in rows
    assert "tools.tar bootconfig boot cmdline -> node.ks no" in rows


@pytest.mark.release
async def test_the_platforms_objects_are_checked_without_a_request_for_each_status(tmp_path: Path) -> None:
    def stored(name: str) -> dict[str, Any]:
        return {"name": name, "content": {"filename": name, "size": 6}}

    objects = {
        "images": {"1" * 32: stored("compute"), "2" * 32: stored("login")},
        "bootconfigs": {"3" * 32: {**stored("boot"), "image": "compute"}},
        "repos": {"4" * 32: stored("rocky")},
        "gitrepos": {"5" * 32: {"name": "git", "archive": stored("archive")}},
    }
    requests = []

    async def respond(request: web.Request) -> web.StreamResponse:
        requests.append(request.path)
        return from_objects(request, objects)

    async with local_platform(tmp_path, respond) as keys, LocalHead(tmp_path, settings=FILES + keys).running() as head:
        for name in ("compute", "login", "boot", "rocky", "archive"):
            (head.store / name).write_bytes(b"12345\0")
        assert await unused_after_min_age(head) == set()
        del objects["images"]["1" * 32]
        assert await unused_after_min_age(head) == set()
        (head.store / "archive").write_bytes(b"1")
        requests.clear()
        assert await failures(head) == {
            "missing objects": "boot names image compute, which does not exist",
            "incomplete files": "archive has only 1 of its 6 bytes: nodes that need it cannot boot",
        }
        assert requests == []


@pytest.mark.parametrize("name", ["gpu", None])
async def test_a_refused_removal_names_the_object_or_else_its_uid(tmp_path, name) -> None:
    async with image_site(tmp_path) as head:
        head.write("images/gpu.img")
        body = {"content": {"filename": "images/gpu.img"}} | ({"name": name} if name else {})
        await head.use_platform(images={"a" * 32: body})
        plan = await head.answer("POST", "/head/files/remove?recursive=1&dry_run=1", {"filenames": ["images"]})
    (kept,) = plan["meta"]["kept"]
    assert kept["reason"] == f"needed by image {name or 'a' * 32}"
