"""A booted squashfs or ISO that is shorter than its header says has one finding, for as long as that lasts."""

import os
import re
import subprocess

import pytest

from tests.support.agents.image_site import image_site
from tests.support.machine.store_files import put

CAUSES = ("file-of-wrong-kind", "file-incomplete")
WHOLE = (b"hsqs".ljust(28, b"\0") + b"\4".ljust(12, b"\0") + (5000).to_bytes(8, "little")).ljust(5000, b"\0")


@pytest.fixture
async def head(tmp_path):
    async with image_site(tmp_path) as head:
        yield head


async def list_findings(head):
    await head.files.scan()
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    return {one["cause"]: one["detail"] for one in findings if one["cause"] in CAUSES}


async def run(head, *words):
    done = await head.ctl(*map(str, words))
    assert done.returncode == 0, done
    return done.stdout + done.stderr


async def test_only_a_booted_image_is_reported_and_only_while_it_is_truncated(head):
    put(head.store, "gpu.img", WHOLE[:-1])
    await head.add_image("gpu", content={"filename": "gpu.img", "size": len(WHOLE) - 1})
    assert await list_findings(head) == {}
    await head.add_bootconfig("gpu", image="gpu")
    detail = "nodes may not boot: gpu.img is truncated: it has 4999 bytes, and its header says 5000"
    assert await list_findings(head) == {"file-of-wrong-kind": detail}
    put(head.store, "gpu.img", WHOLE)
    assert await list_findings(head) == {}


@pytest.mark.parametrize("sized", ["gpu", "other"])
async def test_a_file_that_any_object_shows_to_be_incomplete_has_no_second_finding(head, sized):
    put(head.store, "gpu.img", WHOLE[:2000])
    for name in ("gpu", "other"):
        await head.add_image(name, content={"filename": "gpu.img", "size": len(WHOLE) if name == sized else None})
    await head.add_bootconfig("gpu", image="gpu")
    assert (await list_findings(head)).keys() == {"file-incomplete"}


@pytest.mark.release
@pytest.mark.programs("mksquashfs", "genisoimage")
async def test_real_images_are_silent_and_the_manuals_steps_end_the_finding_of_an_iso_without_padding(head):
    put(head.directory, "tree/data", os.urandom(100_000))
    script = "mksquashfs tree el9.squashfs -nopad -quiet -no-progress; genisoimage -quiet -R -o el9.iso tree"
    subprocess.run(["bash", "-ec", script], cwd=head.directory, check=True)
    iso = head.directory / "el9.iso"
    whole = iso.read_bytes()
    await run(head, "images", "add", "el9", head.directory / "el9.squashfs")
    await run(head, "images", "add", "live", iso)
    for name in ("el9", "live"):
        await head.add_bootconfig(name, image=name)
    assert await list_findings(head) == {}

    iso.write_bytes(whole.rstrip(b"\0"))
    assert "is truncated" in await run(head, "images", "set", "live", "--content", iso)
    size = re.search(r"its header says (\d+)", (await list_findings(head))["file-of-wrong-kind"])[1]
    subprocess.run(["truncate", "-s", size, iso], check=True)
    assert iso.read_bytes() == whole
    await run(head, "images", "set", "live", "--content", iso)
    assert await list_findings(head) == {}
