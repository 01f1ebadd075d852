"""An administrator overrules a guess that was right."""

import shlex

import pytest

from tests.field.files.local_site import URL, boot, local
from tests.support.machine.store_files import put

pytestmark = pytest.mark.release

__all__ = ["local"]


async def find_warning(head):
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    return next((one for one in findings if one.get("cause") == "url-target-in-trash"), None)


async def test_the_plan_shows_each_reference_and_not_only_the_first(local):
    """Whoever rejected `root=/dev/nfs` also lost the root that `nfsroot=` names."""
    root = put(local.store, "nfs/debian12/rootfs.bin")
    put(local.store, "nfs/debian9/rootfs.bin")
    put(local.store, "menu.ipxe", "#!ipxe\nkernel k0 root=/dev/nfs nfsroot=10.0.0.1:/srv/nfs/debian12,vers=3\n")
    await boot(local, f"url={URL}/menu.ipxe")
    assert "cw-headctl files rm --overrule" not in (await local.ctl("files", "unused")).stdout

    for name, is_root_affected in (("nfs", True), ("nfs/debian9", False)):
        plan = (await local.ctl("files", "rm", "--overrule", "--force", name)).stderr
        assert 'nfs" in menu.ipxe:2 may refer to' in plan
        assert ('debian12" in menu.ipxe:2 may refer to' in plan) == is_root_affected
    assert root.exists()


@pytest.mark.parametrize(
    ("url", "removed", "namesake", "warns"),
    [
        ("http://head/alias/root.img", "live/el9/root.img", "", True),
        ("http://${next-server}/alias/root.img", "live", "", True),
        ("http://head/alias/el9/", "live", "", True),
        ("http://head/alias/root.img", "live", "other/root.img", False),
        ("http://head/alias/el9/", "live/el9/root.img", "live/el9/a.rpm", False),
        ("http://mirror.example.org/alias/root.img", "live", "", False),
    ],
)
async def test_status_brings_back_the_only_file_that_a_url_can_mean(local, url, removed, namesake, warns):
    image = put(local.store, "live/el9/root.img")
    if namesake:
        put(local.store, namesake)
    put(local.store, "kickstarts/node.ks", f"liveimg --url={url}\n")
    await boot(local, "inst.ks=http://head/ks/node.ks")
    await local.ctl("files", "rm", "--yes", "--force", "--overrule", removed)
    assert not image.exists()

    warning = await find_warning(local)

    assert bool(warning) == warns
    if warns:
        assert (await local.ctl(*shlex.split(warning["command"])[1:])).returncode == 0
        assert (image.exists(), await find_warning(local)) == (True, None)
