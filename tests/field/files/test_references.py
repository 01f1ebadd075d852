"""Files that a URL, an alias or a script refers to are kept, and the others are unused."""

import time

import pytest

from tests.field.files.local_site import JUNK, UNUSED, URL, boot, local
from tests.support.machine.store_files import failing_reads, put
from tests.support.waiting import wait_for

__all__ = ["local"]

pytestmark = pytest.mark.release


async def refer(head, place, url):
    if place == "repository":
        await head.data("POST", "/repos", {"name": "extras", "urls": [url]})
        await boot(head, "quiet")
    elif place == "text":
        put(head.store, "menu.ipxe", f"initrd {url}\n")
        await boot(head, f"menu={URL}/menu.ipxe")
    else:
        await boot(head, f"root=live:{url}")


async def assert_only_a_guess_keeps(head, name):
    assert name in {file["filename"] for file in (await head.answer("GET", UNUSED))["meta"]["kept"]}
    await head.ctl("files", "rm", "--yes", name)
    assert (head.store / name).exists()
    done = await head.ctl("files", "rm", "--yes", "--overrule", name)
    assert not (head.store / name).exists(), done


in_each_place = pytest.mark.parametrize("place", ["cmdline", "repository", "text"])


async def test_files_rm_leaves_a_kickstart_file_under_an_alias_and_its_image(local):
    kickstart = put(local.store, "kickstarts/node.ks", f"liveimg --url={URL}/live/compute.squashfs\n")
    image = put(local.store, "live/compute.squashfs")
    await boot(local, "inst.ks=http://head/ks/node.ks")
    done = await local.ctl("files", "rm", "--yes")
    assert [path.exists() for path in (kickstart, image, local.store / JUNK)] == [True, True, False], done


@in_each_place
async def test_a_stray_namesake_does_not_take_the_place_of_a_file_under_an_alias(local, place):
    put(local.store, "kickstarts/node.ks", f"liveimg --url={URL}/live/compute.squashfs\n")
    put(local.store, "live/compute.squashfs")
    put(local.store, "node.ks", "reboot\n")
    await refer(local, place, "http://head/ks/node.ks")
    assert await local.unused() == {JUNK}


@in_each_place
async def test_an_image_under_an_alias_stays_and_its_namesake_is_a_guess(local, place):
    put(local.store, "mirrors/rocky/9/root.squashfs")
    await refer(local, place, f"{URL}/pub/rocky/9/root.squashfs")
    assert await local.unused() == {JUNK}
    put(local.store, "attic/root.squashfs")
    assert await local.unused() == {JUNK}
    await assert_only_a_guess_keeps(local, "attic/root.squashfs")


@in_each_place
@pytest.mark.parametrize("prefix", [URL, f"{URL}/store"])
async def test_the_whole_path_of_a_file_keeps_no_namesake(local, place, prefix):
    put(local.store, "el9/root.squashfs")
    put(local.store, "el7/root.squashfs")
    await refer(local, place, f"{prefix}/el9/root.squashfs")
    assert await local.unused() == {JUNK, "el7/root.squashfs"}


async def test_a_pattern_reaches_a_file_through_the_last_of_200_links(local):
    put(local.store, "shared/stage-7.img")
    (local.store / "hosts").mkdir()
    for number in range(200):
        (local.store / f"hosts/n{number:03}").symlink_to("../shared")
    await refer(local, "text", f"{URL}/hosts/n199/${{kind}}-${{number}}")
    assert await local.unused() == {JUNK}


async def test_a_script_of_the_system_in_an_unpacked_root_keeps_no_iso(local):
    root = local.store / "chroots/compute"
    for number in range(1100):
        put(root, f"usr/lib/lib{number}.so")
    put(root, "usr/bin/burn", '#!/bin/sh\nexec writer "$1.iso"\n')
    (root / "bin").symlink_to("usr/bin")
    put(local.store, "attic/el7.iso")
    await boot(local, "root=nfs:192.0.2.1:/chroots/compute")
    assert await local.unused() == {JUNK, "attic/el7.iso"}


async def test_a_script_that_could_not_be_read_once_keeps_its_iso(local):
    put(local.store, "drivers/mlx.iso")
    put(local.store, "node.ks", "%post\ncurl http://head/store/post/${role}.sh | sh\n%end\n")
    script = put(local.store, "post/gpu.sh", "#!/bin/sh\ncurl -O http://head/store/drivers/mlx.iso\n")
    # A younger text is not cached.
    await wait_for(lambda: time.time() - script.stat().st_ctime > 2.1)
    with failing_reads(script):
        await boot(local, "inst.ks=http://head/store/node.ks")
        status, refusal = await local.ask("GET", UNUSED)
    assert await local.unused() == {JUNK}
    assert (status, refusal.get("code")) == (503, "references-unknown")
    assert "post/gpu.sh" in refusal["reason"]


@pytest.mark.parametrize("comment", ["<!-- {} -->", "<!--{}-->", "<!--\n  <image>{}</image>\n-->\n"])
async def test_a_url_in_a_comment_of_xml_is_a_guess(local, comment):
    put(local.store, "images/old.iso")
    current = put(local.store, "images/new.iso")
    body = comment.format(f"{URL}/images/old.iso") + f"<image>{URL}/images/new.iso</image>"
    put(local.store, "autoinst.xml", f'<?xml version="1.0"?>\n<profile>\n{body}\n</profile>\n')
    await boot(local, f"autoyast={URL}/autoinst.xml")
    assert await local.unused() == {JUNK}
    await assert_only_a_guess_keeps(local, "images/old.iso")
    await local.ctl("files", "rm", "--yes", "--overrule", "images/new.iso")
    assert current.exists()
