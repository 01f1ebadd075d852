"""What the texts and links of `[files] scan_also` name is kept as a guess."""

import tempfile
from contextlib import chdir
from pathlib import Path
from uuid import uuid4

import pytest

from agent.base.errors import Unavailable
from agent.config import Config, LiveConfig
from agent.config.mode import Mode
from agent.config.scan_places import find_place_problem
from agent.config.sections import TFTP_ROOTS, FilesConfig
from agent.files.references.roots.host_files import HostFiles
from agent.files.references.roots.host_paths import StoreLocator
from agent.files.references.roots.host_texts import HostTexts
from agent.files.unused.file_service import RemovalResult
from agent.files.wire import UnreadText
from tests.files.disk.unprivileged_store import as_agent
from tests.files.references.roots.test_host_files import list_written_entries
from tests.support.agents.image_site import image_site
from tests.support.machine.disk_faults import covered, disconnected, unanswered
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
    return FILES - await head.unneeded()


def make_reader(top, scan_also=TFTP_ROOTS, timeout=30):
    live = LiveConfig(Config(files=FilesConfig(scan_also=scan_also)), Mode(owner=0, etc=top / "etc"))
    return HostTexts(HostFiles(DISKS, top / "etc", top / "store", timeout), live)


@pytest.mark.release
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
        "set base http://head/\nset os el9\nimgargs repo=${base}${os}\n": {"el9/vmlinuz"},
        "set os=el8\nlinux k repo=$base$os\n": {"el8/vmlinuz"},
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


async def test_below_a_path_the_menus_of_the_store_are_read_but_not_its_other_texts_or_the_state(head):
    put(head.store, "notes", GPU)
    put(head.live.config.state.directory, "note", GPU)
    put(head.store, "pxelinux.cfg/0A000001", "KERNEL memtest\n")
    head.set("files", scan_also=(str(head.directory),))
    assert await list_kept(head) == {"memtest"}


async def test_a_link_to_the_store_makes_its_menus_count_only_if_it_looks_like_a_tftp_root(head):
    (head.tftp / "fai").symlink_to(head.store)
    put(head.store, "retired.cfg", GPU)
    assert await list_kept(head) == set()
    put(head.store, "pxelinux.cfg/0A000001", "KERNEL fai/memtest\n")
    assert await list_kept(head) == {"memtest", "gpu.img"}


async def test_the_menus_in_the_boot_directory_count_but_not_the_boot_sets(head):
    head.set("boot", directory=head.tftp)
    put(head.tftp, f".sets/{'0' * 24}/boot.ipxe", "kernel memtest\n")
    (head.tftp / "compute").symlink_to(f".sets/{'0' * 24}")
    put(head.tftp, "pxelinux.cfg/default", GPU)
    assert await list_kept(head) == {"gpu.img"}


async def test_a_tftp_server_in_a_chroot_has_its_menus_read(head):
    for name in ("usr", "etc", "bin"):
        put(head.tftp, f"{name}/example", "KERNEL memtest\n")
    put(head.tftp, "grub/grub.cfg", GPU)
    assert await list_kept(head) == {"gpu.img"}


@pytest.mark.root
async def test_the_links_of_a_tftp_root_on_a_network_file_system_count(head):
    with covered(head.tftp, "-t", "ramfs", "nas"):
        (head.tftp / ".all").symlink_to(head.store)
        (head.tftp / "kernel").symlink_to(".all/el9/vmlinuz")
        (head.tftp / "gpu.img").symlink_to(head.store / "gpu.img")
        (head.tftp / "pxelinux.cfg").symlink_to(put(head.directory, "menus/default", "KERNEL memtest\n").parent)
        assert await list_kept(head) == FILES - {"el8/vmlinuz"}


@pytest.mark.root
@pytest.mark.parametrize("prefix", ["{store}/", ""])
async def test_an_overlay_that_a_script_has_mounted_keeps_its_layers(head, prefix):
    top = uuid4().hex  # A relative layer also counts in the stores of the tests that run meanwhile.
    for name in ("el8/vmlinuz", "el9/vmlinuz", "node 1/state.db"):
        head.write(f"{top}/{name}")
    (head.store / top / "scratch").mkdir()
    (view := head.directory / "view").mkdir()
    place = prefix.format(store=head.store) + top
    layers = f"lowerdir={place}/el8:{place}/el9,upperdir={place}/node 1,workdir={place}/scratch"
    with chdir(head.store), covered(view, "-t", "overlay", "-o", layers, "overlay"):
        assert await head.unused() == FILES
        (use,) = await head.data("GET", f"/head/files/references?filename={top}/el9/vmlinuz")
    assert (use["name"], use["field"]) == (str(view), "overlay")


@pytest.mark.release
@pytest.mark.room
@pytest.mark.leases
@pytest.mark.parametrize("is_in_named_tree", [False, True])
async def test_logs_crowd_out_no_kickstart_file(head, is_in_named_tree):
    for number in range(17):
        put(head.store, f"console/{number}.log", f"#{' ' * 1022}\n" * 1024)
    put(head.directory, "etc/exports", f"{head.store}/console *(rw)\n")
    put(head.store, "console/zz/n1", f"liveimg --url=http://head/gpu.img\ncurl http://head/post.sh\n#{' ' * 2**19}\n")
    put(head.store, "post.sh", "curl http://head/el9/vmlinuz\n")
    put(head.tftp, "n1", "APPEND inst.ks=http://head/console/zz/n1\n")
    if is_in_named_tree:
        head.write("top/a.bin")
        (head.store / "console").rename(head.store / "top/console")
        put(head.tftp, "n1", "APPEND inst.ks=http://head/top/console/zz/n1\n")
        await head.add_bootconfig("boot", cmdline="data=http://head/top/")
    assert await list_kept(head) == {"gpu.img", "el9/vmlinuz"}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("menu", ["pxelinux.cfg/default", "grub/grub.cfg-01-aa", "menus/compute"])
async def test_the_menus_of_a_store_that_is_the_tftp_root_count(head, menu):
    head.tftp.rmdir()
    head.tftp.symlink_to(head.store)
    head.write("el9/linux")
    put(head.store, menu, "KERNEL el9/vmlinuz\nKERNEL memtest\nKERNEL linux\n")
    put(head.store, "notes.txt", GPU)
    if menu == "menus/compute":
        (head.store / "boot.ipxe").symlink_to(menu)
    assert await head.unneeded() == {"el8/vmlinuz", "gpu.img", "notes.txt"}


@pytest.mark.release
@pytest.mark.room
@pytest.mark.leases
async def test_large_lists_that_a_kickstart_file_names_crowd_out_none_of_its_scripts(head):
    first = put(head.store, "a0.txt", f"#{' ' * 1022}\n" * 2**14)
    for number in range(1, 5):
        (head.store / f"a{number}.txt").hardlink_to(first)
    put(head.store, "n1.ks", "".join(f"curl http://head/a{n}.txt\n" for n in range(5)) + "curl http://head/post.sh\n")
    put(head.store, "post.sh", "curl http://head/gpu.img\n")
    put(head.tftp, "n1", "APPEND inst.ks=http://head/n1.ks\n")
    assert await list_kept(head) == {"gpu.img"}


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


@pytest.mark.root
@pytest.mark.parametrize("fault", [unanswered, disconnected])
async def test_a_broken_disk_fails_the_search_with_the_key_unless_only_a_link_leads_there(tmp_path, fault):
    (server := tmp_path / "nas").mkdir()
    (tmp_path / "tftpboot").mkdir()
    (link := tmp_path / "tftpboot/link").symlink_to(server / "menus")
    with fault(server):
        assert (await make_reader(tmp_path).read()).unread_texts == [UnreadText(str(link), "other-file-system")]
        with pytest.raises(Unavailable, match=r"nas/menus cannot be read: .*\[files\] scan_also and restart"):
            await make_reader(tmp_path, (f"{server}/menus",), timeout=1).read()


@pytest.mark.uid0
@pytest.mark.parametrize("forbidden", ["tftpboot", "tftpboot/a", "tftpboot/a/menu"])
async def test_what_is_forbidden_keeps_its_references(forbidden):
    with tempfile.TemporaryDirectory() as place:
        top = Path(place)
        top.chmod(0o755)
        put(top, "tftpboot/a/menu", GPU)
        (top / "tftpboot/a/link").symlink_to(top / "store/vmlinuz")
        reader = make_reader(top)
        before = await reader.read()
        (top / forbidden).chmod(0o700)
        with as_agent():
            found = await reader.read()
    assert found.unread_texts == [UnreadText(f"{top}/{forbidden}", "unreadable")]
    assert (found.texts, found.places) == (before.texts, before.places)
    assert list_written_entries(found) == list_written_entries(before)
    assert len(found.texts) == len(list_written_entries(found)) == 1


def test_a_path_that_the_sandbox_hides_is_a_problem_although_it_exists():
    assert "sandbox" in find_place_problem("/tmp", is_sandboxed=True).reason
    assert find_place_problem("/tmp", is_sandboxed=False) is None


async def test_an_agent_in_the_sandbox_says_that_it_hides_a_path(tmp_path):
    with tempfile.TemporaryDirectory(dir="/tmp") as hidden:
        live = LiveConfig(Config(files=FilesConfig(scan_also=(hidden,))), Mode(etc=tmp_path / "etc"))
        reader = HostTexts(HostFiles(DISKS, tmp_path / "etc", tmp_path / "store"), live)
        (blocker,) = await reader.list_blockers((await reader.read()).unread_menus)
    assert "sandbox" in blocker.problem


def test_where_each_mount_has_the_same_root_the_inode_tells_which_is_the_store(tmp_path):
    store = put(tmp_path, "store/a.img").parent
    tftp = put(tmp_path, "tftp/a.cfg").parent
    (again := tmp_path / "again").symlink_to(store)
    table = "".join(f"2 1 0:50 / {point} rw - fuse.nas nas rw\n" for point in (store, tftp, again))
    locator = StoreLocator([str(store)], table.encode())
    assert locator.locate(f"{tftp}/a.cfg") is None
    assert locator.locate(f"{again}/a.img") == "a.img"


async def test_joined_variables_keep_their_tree_in_a_line_that_is_masked(head):
    line = "kernel k inst.repo=${base}${os} inst.ks=http://head/ks%3Ftoken%3Dabc"
    put(head.tftp, "boot.ipxe", f"set base http://head/\nset os el9\n{line}\n")
    assert "el9/vmlinuz" in await list_kept(head)
