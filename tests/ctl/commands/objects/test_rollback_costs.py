"""What cw-headctl says about a rollback: the releases of its kernels, and the cleanups that end it."""

import json
import re
from pathlib import Path

import pytest

from tests.support.agents.local_head import LocalHead
from tests.support.waiting import eventually

pytestmark = pytest.mark.release

KERNEL = Path(__file__).parents[4] / "build/kernel/vmlinuz"


async def run(head, *words):
    done = await head.ctl(*words)
    assert done.returncode == 0, done
    return done.stdout


@pytest.mark.fetched("kernel/vmlinuz")
async def test_the_former_kernel_is_named_by_its_release_until_it_is_deleted(tmp_path):
    (release,) = set(re.findall(r"(\d\.\d+\.\d\S+) \(debian-kernel", KERNEL.read_bytes()[: 2**16].decode("latin-1")))
    (tmp_path / "other").write_bytes(b"\0no header")
    async with LocalHead(tmp_path, settings="[files]\nmin_age = 1s\n").running() as head:
        await run(head, "images", "add", "old", str(tmp_path / "other"))
        await run(head, "bootconfigs", "add", "compute", "--image", "old", "--kernel", str(KERNEL))
        assert re.search(f"(?m)^  release +{re.escape(release)}$", await run(head, "bootconfigs", "show", "compute"))
        shown = json.loads(await run(head, "--json", "bootconfigs", "show", "compute"))
        assert shown["kernel_release"] == release
        former = shown["kernel"]["filename"]
        await run(head, "images", "add", "new", str(tmp_path / "other"))
        await run(head, "bootconfigs", "set", "compute", "--image", "new", "--kernel", str(tmp_path / "other"))
        assert "release" not in await run(head, "bootconfigs", "show", "compute")
        await eventually(lambda: head.answer("GET", "/head/files/unused"), lambda answer: answer["data"])

        async def check_named(needed, *words):
            assert json.loads(await run(head, "--json", *words, "--dry-run"))["rollbacks"][0]["name"] == "compute"
            for option in ("--dry-run", "--yes"):
                assert f"boot configuration compute needs the {needed}." in await run(head, *words, option)

        await check_named(f"kernel {former}", "files", "rm", "--force")
        assert f"to   {former} ({release})\n" in await run(head, "bootconfigs", "rollback", "compute", "--dry-run")
        await check_named(f"kernel {former}", "files", "empty-trash")
        await check_named("image old", "images", "prune", "--older-than", "0")
