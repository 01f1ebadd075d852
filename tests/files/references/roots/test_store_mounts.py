"""The scan enters no mount in the store. The menus there keep their files all the same."""

import subprocess
from contextlib import ExitStack
from pathlib import Path
from posixpath import basename

import pytest

from agent.base.errors import Unavailable
from agent.files.references.roots.host_listing import MAX_ENTRIES
from agent.files.references.roots.host_paths import StoreLocator
from agent.files.references.roots.host_walk import walk_places
from agent.files.references.texts.reader import MAX_SMALL_TREES_SIZE
from tests.files.references.roots.test_host_texts import make_reader
from tests.files.unused.test_unread_menus import arrange, assert_goes_on, assert_stops, head  # noqa: F401
from tests.support.machine.disk_faults import covered, disconnected, unanswered
from tests.support.machine.store_files import put

pytestmark = pytest.mark.root

_PRELUDE = """
rm -r pxelinux.cfg; cd $STORE; binary live.img; LIVE='APPEND root=live:http://head/live.img'
own() { mkdir -p "$1"; mount -t ${2:-tmpfs} -o mode=755 tank "$1"; }
nas() { own "$1" ramfs; }
bind() { mkdir -p "$1" "$2"; mount --${3:-bind} "$1" "$2"; }
medium() { mksquashfs $TOP/dvd $TOP/dvd.img -quiet -no-progress; mkdir -p "$1"; mount -ro loop $TOP/dvd.img "$1"; }
serve() { rmdir $TOP/srv/tftp; ln -s "$STORE/$1" $TOP/srv/tftp; }
"""
"""The agent takes ramfs for a network file system. `serve` makes a directory of the store the TFTP root."""
MAIN_CASES = (
    'own tftp; serve tftp; text tftp/pxelinux.cfg/default "$LIVE"',
    'nas pxelinux.cfg; serve; text pxelinux.cfg/default "$LIVE"',
    'own x; serve; text x/a/pxelinux.cfg/default "CONFIG menus/gpu"; text x/a/menus/gpu "$LIVE"',
    "own a/grub; serve; mv live.img a/live; binary live; text a/grub/grub.cfg 'linux live'",
    "bind a b; serve b; mv live.img a/live; text a/pxelinux.cfg/default 'KERNEL live'",
    'nas tftp/site; serve tftp; text tftp/site/gpu "$LIVE"',
    "own tftp; serve tftp; ln -s ../live.img tftp/vmlinuz",
    'own ds; text ds/gpu "$LIVE"; ln -s $STORE/ds $TOP/srv/tftp/menus',
)
FURTHER_CASES = (
    'nas tftp; serve tftp; text tftp/pxelinux.cfg/default "$LIVE"',
    'nas ds; serve ds/tftp; text ds/tftp/any/name "$LIVE"',
    'own ds; ln -s ds/tftp tftp; serve tftp; text ds/tftp/any/name "$LIVE"',
    'ln -s $TOP/menus tftp; serve tftp; text $TOP/menus/gpu "$LIVE"',
    'own tftp/pxelinux.cfg; serve tftp; text tftp/pxelinux.cfg/default "$LIVE"',
    'nas a/b/EFI; serve; text a/b/EFI/BOOT/grub.cfg "$LIVE"',
    'own x; nas x/a/pxelinux.cfg; serve; text x/a/pxelinux.cfg/default "$LIVE"',
    'own x; own x/y; serve; text x/y/boot.ipxe "$LIVE"',
    'bind $TOP/menus tftp; serve tftp; text tftp/pxelinux.cfg/default "$LIVE"',
    'bind tftp tftp; serve tftp; text tftp/pxelinux.cfg/default "$LIVE"',
    'bind menus pxelinux.cfg; serve; text menus/default "$LIVE"',
    'own tftp; bind tftp $TOP/srv/tftp; text tftp/pxelinux.cfg/default "$LIVE"',
    'own pxelinux.cfg; bind . $TOP/srv/tftp rbind; text pxelinux.cfg/default "$LIVE"',
    'bind . $TOP/srv/tftp; own $TOP/srv/tftp/grub; text $TOP/srv/tftp/grub/grub.cfg "$LIVE"',
    'own pxelinux.cfg; ln -s $STORE $TOP/srv/tftp/all; text pxelinux.cfg/default "$LIVE"',
    'own ds; serve; ln -s ds/menus pxelinux.cfg; text ds/menus/default "$LIVE"',
    'own ds; mkdir tftp; serve tftp; ln -s ../ds/menus tftp/pxelinux.cfg; text ds/menus/default "$LIVE"',
    'own ds; ln -s ds/gpu gpu; ln -s $STORE/gpu $TOP/srv/tftp/boot.ipxe; text ds/gpu "$LIVE"',
    'own pxelinux.cfg; serve; ln -s ../profiles/gpu pxelinux.cfg/0A; text profiles/gpu "$LIVE"',
    "own pxelinux.cfg; serve; text pxelinux.cfg/default 'APPEND ks=http://head/n1'; text n1 \"$LIVE\"",
    "own pxelinux.cfg; serve; mv live.img live; text pxelinux.cfg/live 'KERNEL live'",
    "own a/b/grub; serve; mv live.img a/live; binary live; text a/b/grub/grub.cfg 'linux ../../live'",
)


@pytest.fixture
def mount(head):  # noqa: F811
    """Runs a script, and unmounts afterwards what it has mounted."""
    yield lambda script: arrange(head, _PRELUDE + script)
    points = subprocess.check_output(["findmnt", "-rno", "TARGET"], text=True).split()
    for point in reversed(points):
        if point.startswith(f"{head.directory}/"):
            subprocess.run(["umount", "--lazy", point], check=False)  # It may have gone with its peer.


@pytest.mark.parametrize(
    "script", [*MAIN_CASES, *(pytest.param(script, marks=pytest.mark.release) for script in FURTHER_CASES)]
)
async def test_a_menu_on_a_mount_keeps_its_files(head, mount, script):  # noqa: F811
    mount(script)
    unused = await head.unneeded()
    assert unused - ({"live"} if "binary live;" in script else set()) == {"old.img"}


async def test_nothing_on_the_mount_is_removed(head, mount):  # noqa: F811
    mount('own tftp; serve tftp; text tftp/pxelinux.cfg/default "$LIVE"; binary tftp/retired.img')
    assert [file["filename"] for file in await head.data("DELETE", "/head/files/unused")] == ["old.img"]
    await head.ask("POST", "/head/files/remove?force=1&overrule=1", {"filenames": ["tftp/retired.img"]})
    assert (head.store / "tftp/retired.img").exists()


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("script", "path"),
    [
        ("own tftp; serve tftp; private tftp/site.conf", "tftp/site.conf"),
        ("own x; serve; closed x/a/pxelinux.cfg", "x/a/pxelinux.cfg"),
        ("mkdir pxelinux.cfg; serve; fstab $STORE/pxelinux.cfg", "pxelinux.cfg"),
        ("nas ds; ln -s $STORE/ds $TOP/srv/tftp/grub", "tftp/grub"),
    ],
)
async def test_an_unread_menu_on_a_mount_stops_a_cleanup(head, mount, script, path):  # noqa: F811
    mount(script)
    await assert_stops(head, path)


async def test_other_mounts_stop_nothing_and_keep_nothing(head, mount):  # noqa: F811
    mount("""serve; ln -s . boot; ln -s . grub; own logs; text logs/a/notes http://head/old.img; closed logs/private
        own overlay; text overlay/main.cfg; private overlay/sssd.conf
        mkdir -p node/{usr,etc,bin}; own node/boot; private node/boot/grub.cfg
        own root; mkdir root/{usr,etc,bin}; private root/etc/grub.cfg
        own .zfs/snapshot/monday; text .zfs/snapshot/monday/pxelinux.cfg/default http://head/old.img""")
    for directory in ("usr", "etc", "bin"):
        (head.store / "node" / directory / "file").touch()
    head.set("files", keep=("node",))
    await assert_goes_on(head)


async def test_the_settings_of_tools_are_no_menus_and_mark_no_tree(head, mount):  # noqa: F811
    mount("""serve; own home; for name in setup ansible pyvenv tox; do private home/$name/$name.cfg; done
        text home/setup/notes http://head/old.img
        text home/net/main.cfg; text home/net/racks "$LIVE"; private home/net/ansible.cfg""")
    assert await head.unneeded() == {"old.img"}
    await assert_goes_on(head)


_DVD = """text $TOP/dvd/EFI/BOOT/grub.cfg "$LIVE"; binary $TOP/dvd/images/vmlinuz; ln -s EFI/BOOT $TOP/dvd/loaders
    private $TOP/dvd/EFI/BOOT/rescue.cfg; closed $TOP/dvd/EFI/BOOT/grub; text $TOP/dvd/isolinux/a.cfg http://head/old.img
"""


@pytest.mark.programs("mksquashfs")
@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "script",
    [
        "medium el9; ln -s $STORE/el9/EFI/BOOT $TOP/srv/tftp/uefi; ln -s $STORE/el9/images/vmlinuz $TOP/srv/tftp",
        "medium el9; serve; ln -s el9/EFI/BOOT uefi; ln -s el9/images/vmlinuz .",
        "medium el9; ln -s $STORE/el9/loaders $TOP/srv/tftp/uefi",
        "medium $TOP/mnt; ln -s $TOP/mnt/EFI/BOOT $TOP/srv/tftp/uefi",
    ],
)
async def test_a_link_to_a_medium_is_followed_and_stops_nothing(head, mount, script):  # noqa: F811
    mount(_DVD + script)
    listing = await head.answer("GET", "/head/files/unused")
    assert [file["filename"] for file in listing["data"]] == ["old.img"]
    assert {basename(text["filename"]) for text in listing["meta"]["unread"]} == {"rescue.cfg", "grub"}
    await assert_goes_on(head)


async def list_tftp_root(head):  # noqa: F811
    async def attempt(work, path):
        return work(path)

    locator = StoreLocator([str(head.store)], Path("/proc/self/mountinfo").read_bytes())
    return await walk_places(attempt, locator, head.live.mode, ["/srv/tftp"], None, None)


@pytest.mark.release
@pytest.mark.programs("mksquashfs")
async def test_the_worked_example_of_the_walk(head, mount):  # noqa: F811
    mount("""binary el9/vmlinuz; own ds; text ds/hosts/n1; text $TOP/dvd/EFI/BOOT/grub.cfg; text $TOP/dvd/isolinux/a.cfg
        medium $TOP/mnt/dvd; cd $TOP/srv/tftp; text pxelinux.cfg/default
        ln -s $STORE/el9/vmlinuz; ln -s $STORE/ds site; ln -s $TOP/mnt/dvd/EFI/BOOT uefi""")

    listing = await list_tftp_root(head)
    on_mount = f"{head.store}/ds/hosts/n1"
    on_medium = f"{head.directory}/mnt/dvd/EFI/BOOT/grub.cfg"
    assert list(listing.files) == [f"{head.tftp}/pxelinux.cfg/default", on_mount, on_medium]
    assert [(entry.file, entry.path) for entry in listing.entries] == [(f"{head.tftp}/vmlinuz", "el9/vmlinuz")]
    assert listing.menus.incidental == {on_mount}
    assert listing.mounted == {f"{head.store}/ds": "ds"}
    assert listing.linked_media == {listing.locator.find_medium(on_medium)}


def put_manual(directory):
    """Write texts of twice the size of their quota, and return their paths."""
    names = [f"manual/{number}.txt" for number in range(2 * MAX_SMALL_TREES_SIZE // 2**19)]
    for name in names:
        put(directory, name, "a" + " " * 2**19)
    return names


_HOST_MENU = """host_menu() { text "$1" "$LIVE"; yes '' | head -c 600K >> "$1"; }
"""
"""Its name is not that of a menu, and it is larger than the room that a manual leaves."""


@pytest.mark.release
@pytest.mark.room
@pytest.mark.programs("mksquashfs")
@pytest.mark.parametrize(
    "script",
    [
        "medium el9; own site; ln -s $STORE/{el9,site} $TOP/srv/tftp; text site/main.cfg; host_menu site/hosts/n1",
        "host_menu $TOP/dvd/net/n1; medium el9; cd $TOP/srv/tftp; ln -s $STORE/el9; ln -s el9/net uefi",
        "host_menu $TOP/dvd/net/n1; medium $TOP/mnt; ln -s $TOP/mnt $TOP/srv/tftp; ln -s mnt/net $TOP/srv/tftp/uefi",
    ],
)
async def test_the_texts_of_a_linked_medium_crowd_out_none_of_the_site(head, mount, script):  # noqa: F811
    put_manual(head.directory / "dvd")
    mount(_HOST_MENU + script)
    listing = await head.answer("GET", "/head/files/unused")
    assert [file["filename"] for file in listing["data"]] == ["old.img"]
    assert "unread" not in listing["meta"]


@pytest.mark.release
@pytest.mark.room
@pytest.mark.programs("mksquashfs")
async def test_what_a_linked_medium_names_crowds_out_nothing_that_the_site_names(head, mount):  # noqa: F811
    put(head.directory, "dvd/MANIFEST", "\n".join(put_manual(head.store)))
    script = """medium el9; ln -s $STORE/el9 $TOP/srv/tftp
        text $TOP/srv/tftp/hosts/n1 'chain http://head/profiles/gpu'; host_menu profiles/gpu"""
    mount(_HOST_MENU + script)
    assert await head.unneeded() == {"old.img"}


@pytest.mark.release
@pytest.mark.room
@pytest.mark.programs("mksquashfs")
async def test_a_text_without_room_is_named_if_a_link_for_menus_leads_to_it(head, mount):  # noqa: F811
    put_manual(head.directory / "srv/tftp")
    mount(_HOST_MENU + "host_menu $TOP/dvd/net/n1; medium el9; ln -s $STORE/el9/net $TOP/srv/tftp/grub")
    listing = await head.answer("GET", "/head/files/unused")
    assert str(head.store / "el9/net/n1") in [text["filename"] for text in listing["meta"]["unread"]]


@pytest.mark.release
@pytest.mark.programs("mksquashfs")
async def test_a_large_mount_leaves_room_for_the_menus_of_a_linked_medium(head, mount):  # noqa: F811
    script = f"""medium el9; own ds; ln -s $STORE/{{el9/EFI,ds}} $TOP/srv/tftp
        cd ds; seq {MAX_ENTRIES + 1} | xargs touch"""
    mount("binary $TOP/dvd/EFI/BOOT/BOOTX64.EFI; " + _DVD + script)
    assert await head.unneeded() == {"old.img"}


@pytest.mark.release
@pytest.mark.programs("mksquashfs")
async def test_a_medium_to_which_no_link_leads_is_not_entered(head, mount):  # noqa: F811
    mount(_DVD + "medium el9; serve")
    assert await head.unneeded() == {"old.img", "live.img"}


@pytest.mark.release
@pytest.mark.programs("mksquashfs")
async def test_an_unread_menu_on_a_medium_of_scan_also_stops_a_cleanup(head, mount):  # noqa: F811
    mount("private $TOP/dvd/grub.cfg; medium $TOP/srv/tftp/site; ln -s site $TOP/srv/tftp/current")
    await assert_stops(head, "site/grub.cfg")


@pytest.mark.release
@pytest.mark.parametrize(
    "way", ["ln -s $STORE/a/ds $TOP/srv/tftp/images", pytest.param("serve a", marks=pytest.mark.rare)]
)
async def test_a_large_mount_that_only_may_have_menus_stops_nothing(head, mount, way):  # noqa: F811
    mount(f"own a/ds; {way}; cd a/ds; seq {MAX_ENTRIES + 1} | xargs touch")
    await assert_goes_on(head)


@pytest.mark.parametrize("fault", [pytest.param(unanswered, marks=pytest.mark.release), disconnected])
async def test_a_broken_mount_fails_the_search_only_if_it_is_for_menus(tmp_path, fault):
    store = tmp_path / "store"
    put(store, "boot.ipxe")
    for name in ("mirror", "bios/pxelinux.cfg", "ds"):
        (store / name).mkdir(parents=True)
    with ExitStack() as stack:
        stack.enter_context(covered(store / "ds", "-t", "tmpfs", "tank"))
        put(store, "ds/project/main.cfg")
        for name in ("mirror", "ds/home", "ds/project/data"):
            (store / name).mkdir(exist_ok=True)
            stack.enter_context(fault(store / name))
        assert not (await make_reader(tmp_path, (str(store),)).read()).unread_menus
        stack.enter_context(fault(store / "bios/pxelinux.cfg"))
        for place in (store, store / "bios/pxelinux.cfg"):
            with pytest.raises(Unavailable, match=r"pxelinux.cfg cannot be read: .*\[files\] scan_also and restart"):
                await make_reader(tmp_path, (str(place),), timeout=1).read()


@pytest.mark.release
@pytest.mark.programs("mksquashfs")
async def test_of_a_linked_medium_in_a_served_store_only_the_trees_with_menus_are_listed(head, mount):  # noqa: F811
    mount("""text pxelinux.cfg/default; text $TOP/dvd/isolinux/a.cfg; text $TOP/dvd/notes/a.txt; medium $STORE/iso
        ln -s $STORE $TOP/srv/tftp/all; ln -s $STORE/iso $TOP/srv/tftp/dvd""")

    assert list((await list_tftp_root(head)).files) == [f"{head.store}/iso/isolinux/a.cfg"]
