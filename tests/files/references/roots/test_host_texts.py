"""What the texts and links of `[files] scan_also` name is kept as a guess."""

import os
import tempfile
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.config import Config, LiveConfig
from agent.config.mode import Mode
from agent.config.scan_places import find_place_problem
from agent.config.sections import TFTP_ROOTS, FilesConfig
from agent.files.place_findings import examine_places
from agent.files.references.roots.host_files import HostFiles
from agent.files.references.roots.host_listing import MAX_ENTRIES
from agent.files.references.roots.host_texts import HostTexts
from agent.files.unused.file_service import RemovalResult
from agent.files.wire import UnreadText
from tests.files.disk.test_permissions import as_agent
from tests.support.agents.image_site import image_site
from tests.support.machine.disk_faults import disconnected, unanswered
from tests.support.machine.disks import DISKS
from tests.support.machine.store_files import put

FILES = {"el8/vmlinuz", "el9/vmlinuz", "gpu.img", "memtest"}
GPU = "APPEND root=live:http://head/install/gpu.img\n"


@pytest.fixture
async def head(tmp_path):
    async with image_site(tmp_path) as head:
        await head.add_image("one")
        for name in FILES:
            head.write(name)
        head.tftp = head.directory / "srv/tftp"
        head.tftp.mkdir(parents=True)
        yield head


async def list_kept(head):
    return FILES - await head.unused()


def make_reader(top, scan_also=TFTP_ROOTS, timeout=30):
    live = LiveConfig(Config(files=FilesConfig(scan_also=scan_also)), Mode(owner=0, etc=top / "etc"))
    return HostTexts(HostFiles(DISKS, top / "etc", top / "store", timeout), live), live


async def test_a_word_counts_unless_it_is_a_label_or_a_file_of_the_tftp_root(head):
    put(head.tftp, "el8/vmlinuz")
    cases = {
        GPU: {"gpu.img"},
        f"\ufeff{GPU}".replace("\n", "\r\n"): {"gpu.img"},
        "LABEL el9\n KERNEL vmlinuz\n": set(),
        "KERNEL memtest\n": {"memtest"},
        "KERNEL el8/vmlinuz\nKERNEL ../el8/vmlinuz\nlinux /el8/vmlinuz\n": set(),
        "KERNEL images/el9/vmlinuz\n": {"el8/vmlinuz", "el9/vmlinuz"},
        "KERNEL http://head/el8/vmlinuz\n": {"el8/vmlinuz"},
        "APPEND nfsroot=10.0.0.1:/srv/store/el9\n": {"el9/vmlinuz"},
        "set os el9\nimgargs repo=http://head/${os}/\n": {"el9/vmlinuz"},
        "set role gpu\ninitrd ${base}/${role}.img\n": {"gpu.img"},
    }
    found = {}
    for menu in cases:
        put(head.tftp, "pxelinux.cfg/default", menu)
        found[menu] = await list_kept(head)
    assert found == cases


async def test_a_link_keeps_its_target_unless_that_is_the_store(head):
    (head.tftp / "all").symlink_to(head.store)
    (head.tftp / "loop").symlink_to("loop")
    (head.tftp / "here").symlink_to(".")
    assert await list_kept(head) == set()
    (head.tftp / "kernel").symlink_to("all/el9/vmlinuz")
    (head.tftp / "old").symlink_to(head.store / "el8")
    (head.tftp / "pxelinux.cfg").symlink_to(put(head.directory, "menus/default", GPU).parent)
    assert await list_kept(head) == FILES - {"memtest"}
    (use,) = await head.data("GET", "/head/files/references?filename=el9/vmlinuz")
    assert (use["name"], use["guess"]) == (f"{head.tftp}/kernel", True)


async def test_even_a_whole_path_is_only_a_guess(head):
    put(head.tftp, "deploy.sh", f"cp {head.store}/gpu.img /mnt\n")
    (use,) = await head.data("GET", "/head/files/references?filename=gpu.img")
    assert use["guess"]


async def test_the_key_replaces_the_default_and_may_name_a_file(head):
    put(head.tftp, "default", GPU)
    put(head.store, "node.ks", "liveimg --url=http://head/el9/vmlinuz\n")
    dhcp = put(head.directory, "dhcpd.conf", 'host a {\n filename "http://head/node.ks";\n}\n')
    head.set("files", scan_also=(str(dhcp),))
    assert await list_kept(head) == {"el9/vmlinuz"}
    (use,) = await head.data("GET", "/head/files/references?filename=el9/vmlinuz")
    assert (use["field"], use["through"], use["guess"]) == ("line 2", ["node.ks"], True)


async def test_the_store_and_the_state_below_a_path_are_not_read(head):
    put(head.store, "retired.cfg", GPU)
    put(head.live.config.state.directory, "note", GPU)
    head.set("files", scan_also=(str(head.directory),))
    assert await list_kept(head) == set()


@pytest.mark.parametrize("menu", ["pxelinux.cfg/default", "grub/grub.cfg-01-aa", "menus/compute"])
async def test_the_menus_of_a_store_that_is_the_tftp_root_count(head, menu):
    head.tftp.rmdir()
    head.tftp.symlink_to(head.store)
    head.write("el9/linux")
    put(head.store, menu, "KERNEL el9/vmlinuz\nKERNEL memtest\nKERNEL linux\n")
    put(head.store, "notes.txt", GPU)
    if menu == "menus/compute":
        (head.store / "boot.ipxe").symlink_to(menu)
    assert await head.unused() == {"el8/vmlinuz", "gpu.img", "notes.txt"}


async def test_the_url_of_an_image_makes_it_used(head):
    assert len(await head.data("GET", "/images/unused")) == 1
    put(head.tftp, "boot.ipxe", "initrd https://head:52390/image/one/content\n")
    assert await head.data("GET", "/images/unused") == []


async def test_a_new_menu_stops_a_removal_and_restores_a_file(head):
    search = await head.files.find_unused()
    put(head.tftp, "a", GPU)
    async with head.agent.heads.lock.hold("a test") as lock:
        await head.files.remove_checked(search.unused, RemovalResult(search), lock)
    put(head.tftp, "b", "KERNEL memtest\n")
    await head.files.trash.maintain()
    assert {name for name in FILES if (head.store / name).exists()} == {"gpu.img", "memtest"}


async def test_a_root_file_system_is_named_and_not_read(head):
    for name in ("usr", "etc", "bin"):
        put(head.tftp, f"node/{name}/example", GPU)
    meta = (await head.files.find_unused()).meta
    assert meta["unread"] == [UnreadText(f"{head.tftp}/node", "root-file-system")]
    assert meta["files"] == len(FILES)


@pytest.mark.release
async def test_a_directory_beyond_the_limit_is_named(tmp_path):
    menu = put(tmp_path, "tftpboot/default", GPU)
    first = put(tmp_path, "tftpboot/mirror/a.rpm")
    for number in range(MAX_ENTRIES):
        os.link(first, f"{first.parent}/{number}.rpm")
    found = await make_reader(tmp_path)[0].read()
    assert found.unread_texts == [UnreadText(str(first.parent), "over-limit")]
    assert list(found.texts) == [str(menu)]


@pytest.mark.root
@pytest.mark.parametrize("fault", [unanswered, disconnected])
async def test_a_broken_disk_fails_the_search_with_the_key_unless_only_a_link_leads_there(tmp_path, fault):
    (server := tmp_path / "nas").mkdir()
    (tmp_path / "tftpboot").mkdir()
    (link := tmp_path / "tftpboot/link").symlink_to(server / "menus")
    with fault(server):
        assert (await make_reader(tmp_path)[0].read()).unread_texts == [UnreadText(str(link), "other-file-system")]
        with pytest.raises(Unavailable, match=r"nas/menus cannot be read: .*\[files\] scan_also"):
            await make_reader(tmp_path, (f"{server}/menus",), timeout=1)[0].read()


@pytest.mark.root
@pytest.mark.parametrize("is_configured", [False, True])
@pytest.mark.parametrize("forbidden", ["tftpboot", "tftpboot/a", "tftpboot/a/menu"])
async def test_what_is_forbidden_keeps_its_references_and_only_a_configured_path_warns(forbidden, is_configured):
    with tempfile.TemporaryDirectory() as place:
        top = Path(place)
        top.chmod(0o755)
        put(top, "tftpboot/a/menu", GPU)
        (top / "tftpboot/a/link").symlink_to(top / "store/vmlinuz")
        reader, live = make_reader(top, TFTP_ROOTS[1:] if is_configured else TFTP_ROOTS)
        before = await reader.read()
        (top / forbidden).chmod(0o700)
        with as_agent():
            found = await reader.read()
            findings = (await examine_places(reader, live)).findings
    assert found == before._replace(unread_texts=[UnreadText(f"{top}/{forbidden}", "unreadable")])
    assert len(found.texts) == len(found.entries) == 1
    assert bool(findings) is (is_configured and forbidden == "tftpboot")


async def test_a_missing_path_is_a_finding_unless_it_is_a_default(tmp_path):
    (finding,) = (await examine_places(*make_reader(tmp_path, (*TFTP_ROOTS, f"{tmp_path}/typo")))).findings
    assert f"{tmp_path}/typo does not exist" in finding.detail


def test_a_path_that_the_sandbox_hides_is_a_problem_although_it_exists():
    assert "sandbox" in find_place_problem("/tmp", is_optional=False, is_sandboxed=True).reason
    assert find_place_problem("/tmp", is_optional=False, is_sandboxed=False) is None
