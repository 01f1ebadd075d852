"""While a menu is unread, a cleanup is refused and `status` warns. Nothing else that is unread does either."""

import asyncio
import os
import re
import subprocess

import pytest

from agent.config.system_files import AGENT_USER
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.failures import _read_refusal
from agent.files.references.roots.host_listing import MAX_ENTRIES
from agent.files.references.texts.reader import MAX_WORDS
from agent.images.wire import LIST_NEEDED
from tests.support.agents.image_site import DAY, image_site
from tests.support.agents.local_head import connected_heads
from tests.support.ctl.terminal import on_screen
from tests.support.machine.disk_faults import covered
from tests.support.machine.permissions import bound_by_modes
from tests.support.machine.store_files import put, put_system

_PRELUDE = """
umask 022; TOP=$PWD; STORE=$1; cd srv/tftp
text() { mkdir -p "$(dirname "$1")"; echo "${2:-KERNEL vmlinuz}" >> "$1"; }
binary() { mkdir -p "$(dirname "$1")"; head -c 5000 /dev/zero > "$1"; }
private() { text "$1"; chmod 0 "$1"; }
closed() { text "$1/default"; chmod 0 "$1"; }
large() { mkdir -p "$(dirname "$1")"; yes '# padding' | head -c 5000 > "$1"; truncate -s 17M "$1"; }
menu() { text pxelinux.cfg/default "$1"; }
fstab() { text $TOP/etc/fstab "/dev/sdz $1 xfs ${2:-defaults} 0 0"; ln -sfT /proc $TOP/proc; }
store_as_root() { cd ..; rm -r tftp; ln -s $STORE tftp; cd $STORE; }
"""
NAMES = ("pxelinux.cfg", "grub", "GRUB2", "boot", "EFI", "uefi", "ipxe", "xcat", "xnba", "petitboot")
NAMES += ("pxelinux", "redhat", "d-i", "ltsp")
STOPS = {
    "chmod 0 pxelinux.cfg/default": "pxelinux.cfg/default",
    "private $STORE/autoinst/n1; menu 'imgargs k ks=${base}/autoinst/${hostname}'": "autoinst/n1",
    "closed $STORE/ks; menu 'APPEND ks=http://head/ks/default'": "ks/default",
    "private $STORE/profiles/gpu; ln -s $STORE/profiles/gpu pxelinux.cfg/0A": "profiles/gpu",
    "private menus/gpu; menu 'INCLUDE menus/gpu'": "menus/gpu",
    "closed $STORE/ks; menu 'APPEND ks=http://head/ks/${hostname}.ks'": "ks",
    "closed menus; menu 'INCLUDE menus/default'": "tftp/menus",
    "text grub/stray; fstab $PWD/grub": "tftp/grub",
    "store_as_root; private pxelinux.cfg/default": "pxelinux.cfg/default",
    "private $TOP/etc/exports.d/nodes.exports": "nodes.exports",
    # Variants of those above:
    "private $TOP/etc/exports": "etc/exports",
    "closed $TOP/etc/exports.d": "exports.d",
    "private grub/grub.cfg-01-aa": "grub/grub.cfg-01-aa",
    "private EFI/BOOT/GRUB.CFG": "GRUB.CFG",
    "private xcat/xnba/nodes/n1": "nodes/n1",
    "large boot.ipxe": "boot.ipxe",
    "chmod 644 pxelinux.cfg": "pxelinux.cfg",
    "private profiles/gpu; ln -s ../profiles/gpu pxelinux.cfg/0A": "profiles/gpu",
    "private $TOP/menus/default; mkdir bios; ln -s $TOP/menus bios/pxelinux.cfg": "menus/default",
    "closed $TOP/menus; ln -s $TOP/menus grub": "menus",
    "closed $TOP/site; ln -s $TOP/site/menus grub": "site/menus",
    "mkdir grub; fstab $PWD/grub": "tftp/grub",
    "ln -s $TOP/nas/menus grub; fstab $TOP/nas": "nas/menus",
    "chmod 0 .": "srv/tftp",
    "rm -r pxelinux.cfg; fstab $PWD": "srv/tftp",
    "cd $TOP; rm -r srv; fstab $TOP/srv": "srv/tftp",
    "private $STORE/ks/a.ks; menu 'APPEND auto=http://head/ks/a.ks'": "ks/a.ks",
    "large $STORE/a.ipxe; menu 'chain http://head/${mac}.ipxe'": "a.ipxe",
    "private $STORE/autoinst/n1; menu 'APPEND inst.ks=http://head/install/autoinst/n1 quiet'": "autoinst/n1",
    "private $STORE/n1.txt; ln -s n1.txt $STORE/n1; menu 'APPEND ks=nfs:head:/srv/store/n1'": "n1.txt",
    "private $STORE/seed/user-data; menu 'APPEND ds=nocloud;s=http://head/seed/'": "seed/user-data",
    "private $STORE/n1; text $STORE/a.ipxe 'kernel k ks=http://head/n1'; menu 'chain http://head/a.ipxe'": "n1",
    "private $STORE/menus/default; mkdir bios; ln -s $STORE/menus bios/pxelinux.cfg": "menus/default",
    "closed $STORE/menus; ln -s $STORE/menus grub": "menus",
    "closed xcat/xnba/nodes": "xnba/nodes",
    "private ks/n1; menu 'APPEND ks=tftp://head/ks/n1'": "ks/n1",
    "ln -s $TOP/nas/gpu pxelinux.cfg/0A; fstab $TOP/nas": "nas/gpu",
    "private $STORE/auto/n1; menu 'set ks http://head/auto/n1'; menu 'imgargs k inst.ks=${ks}'": "auto/n1",
    "private $STORE/compute.img; menu 'APPEND ks=http://head/compute.img'": "compute.img",
    "private $STORE/KS.CFG; menu 'APPEND auto=http://head/KS.CFG'": "KS.CFG",
    "closed $STORE/seed; menu 'APPEND ds=nocloud;s=http://head/seed/'": "seed",
    "private $STORE/seed/n1/user-data; menu 'APPEND ds=nocloud;s=http://head/seed/${hostname}/'": "n1/user-data",
    "private $STORE/n1; text $STORE/a.php 'kernel k ks=http://head/n1'; menu 'chain http://head/a.php'": "n1",
    "private $STORE/g/system/aa; ln -s $STORE/g grub": "system/aa",
    "store_as_root; closed profiles; mkdir pxelinux.cfg; ln -s ../profiles/default pxelinux.cfg/0A": "",
    "store_as_root; private menus/gpu; mkdir bios; ln -s ../menus bios/pxelinux.cfg": "menus/gpu",
    "store_as_root; private $TOP/gpu; mkdir pxelinux.cfg; ln -s $TOP/gpu pxelinux.cfg/0A": "pxelinux.cfg/0A",
    "store_as_root; closed bios/pxelinux.cfg": "bios/pxelinux.cfg",
    "store_as_root; closed $TOP/menus; ln -s $TOP/menus pxelinux.cfg": "menus",
}
GOES_ON = (
    """for name in initramfs.img grubx64.efi ipxe.pxe grub petitboot/initrd pxelinux.cfg/{logo.png,memdisk}; do
         binary $name; chmod 0 $name
       done
       binary undionly.pxe; binary pxelinux.cfg/0A; : > pxelinux.cfg/0B; chmod 0 pxelinux.cfg/0B
       ln -s gone pxelinux.cfg/0C; ln -s gone efi; large install.log; private notes
       closed switches; closed lost+found; closed pxelinux.cfg/old; closed xcat/osimage; ln -s . boot
       mkdir -p chroot/usr chroot/etc chroot/bin; closed chroot/boot; mkdir ipxe; fstab $TOP/other
       cd $TOP/etc; private exports.d/zfs.exports; private exports.d/a.exports.bak; install -m 0 /dev/null exports
       private systemd/system/mnt-iso.mount; chmod 0 fstab""",
    """binary $STORE/initramfs.img; chmod 0 $STORE/initramfs.img; private $STORE/post.sh; large $STORE/rpms.txt
       menu 'APPEND initrd=http://head/initramfs.img ks=http://head/gone.ks a=http://head/post.sh b=http://h/rpms.txt'
       private $STORE/tree/old.cfg; menu 'APPEND inst.repo=http://head/tree/'
       private $STORE/home/a.ks; text $TOP/etc/exports "$STORE/home *(rw)"
       private $STORE/unnamed.ks; ln -s $STORE all; private $STORE/overlay/sssd.conf; ln -s $STORE/overlay .""",
    "cd $TOP; rm -r srv",
)


@pytest.fixture
async def head(tmp_path):
    """Only `old.img` is unused."""
    with bound_by_modes():
        async with image_site(tmp_path) as head:
            for name in "abcdef":
                await head.add_image(name, frozen=True)
            await head.retire("old.img")
            head.tftp = head.directory / "srv/tftp"
            put(head.tftp, "pxelinux.cfg/default", "KERNEL vmlinuz\n")
            yield head
    subprocess.run(["chmod", "-R", "u+rwX", tmp_path], check=True)


def arrange(head, script):
    subprocess.run(["bash", "-ec", _PRELUDE + script, "-", head.store], cwd=head.directory, check=True)


async def list_findings(head, *causes):
    """Return the findings about `scan_also`, and those with one of the causes, after a scan."""
    await head.files.scan()
    return await list_present_findings(head, *causes)


async def list_present_findings(head, *causes):
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    return [one for one in findings if one["check"] == "scan_also" or one["cause"] in causes]


async def assert_stops(head, path):
    """Returns the finding."""
    status, answer = await head.ask("DELETE", "/head/files/unused")
    assert (status, answer["code"]) == (409, "suspicious")
    assert (head.store / "old.img").exists()
    (finding,) = await list_findings(head, "text-not-read")
    assert (finding["cause"], finding["subject"].endswith(path)) == ("path-unread", True), finding
    assert finding["subject"] in answer["reason"]
    assert finding["todo"] in answer["reason"]
    assert not any(word in answer["reason"].replace(str(head.directory), "") for word in ("force", "records_complete"))
    return finding


async def assert_goes_on(head):
    assert await list_findings(head, "text-not-read") == []
    assert "old.img" in [file["filename"] for file in await head.data("DELETE", "/head/files/unused")]


@pytest.mark.quick_cases(10)
@pytest.mark.parametrize("script", STOPS)
async def test_an_unread_menu_stops_a_cleanup(head, script):
    arrange(head, script)
    await assert_stops(head, STOPS[script])


@pytest.mark.release
async def test_each_closed_directory_of_menus_has_its_finding(head):
    arrange(head, "; ".join(f"closed {name}" for name in NAMES))
    assert {one["subject"] for one in await list_findings(head)} == {f"{head.tftp}/{name}" for name in NAMES}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("script", GOES_ON, ids=["TFTP root", "store", "no TFTP root"])
async def test_a_healthy_site_is_silent_and_cleans_up(head, script):
    arrange(head, script)
    await assert_goes_on(head)


@pytest.mark.release
@pytest.mark.uid0
@pytest.mark.programs("setfacl")
@pytest.mark.parametrize("closed", ["nodes.exports", ". nodes.exports"])
async def test_after_the_remedy_for_closed_exports_a_cleanup_keeps_what_they_name(head, closed):
    """Another user owns them. The agent is root without the right to ignore modes, which a shell gets back."""
    head.write("live/squashfs.img")
    arrange(head, 'text $TOP/etc/exports.d/nodes.exports "$STORE/live *(ro)"')
    arrange(head, f"cd $TOP/etc/exports.d; chown 4242:4242 {closed}; chmod o= {closed}")
    finding = await assert_stops(head, "")
    assert "menu" not in finding["todo"].replace(str(head.directory), "")
    arrange(head, re.search("run `(.*?)`", finding["todo"])[1].replace(AGENT_USER, "root"))
    assert await list_present_findings(head) == []
    assert [file["filename"] for file in await head.data("DELETE", "/head/files/unused")] == ["old.img"]
    arrange(head, "chown -R 0 $TOP/etc")


@pytest.mark.uid0
@pytest.mark.programs("setfacl")
@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("place", "text", "is_short"),
    [
        ("dhcpd.conf", "dhcpd.conf", True),
        ("site.conf", "site.conf/n1", False),
        ("dhcpd6.conf", "dhcpd6.conf", True),
        ("dhcpd.conf", "dhcpd.conf/n1.conf", True),
    ],
)
async def test_only_the_dhcp_servers_files_in_a_closed_directory_get_the_short_remedy(head, place, text, is_short):
    head.write("onie.img")
    arrange(head, f"cd $TOP; text etc/dhcp/{text} 'APPEND url=http://head/onie.img'")
    arrange(head, "chown -R 4242:4242 $TOP/etc/dhcp; chmod -R o= $TOP/etc/dhcp")
    head.set("files", scan_also=("/srv/tftp", f"{head.directory}/etc/dhcp/{place}"))
    remedies = []
    while len(remedies) < 3 and (findings := await list_findings(head)):
        remedies.append(re.search("run `(.*?)`", findings[0]["todo"])[1])
        arrange(head, remedies[-1].replace(AGENT_USER, "root"))
    assert ("find" not in remedies[0].replace(str(head.directory), "")) is is_short
    assert len(remedies) == 1 or text == "dhcpd.conf/n1.conf"
    assert [file["filename"] for file in await head.data("DELETE", "/head/files/unused")] == ["old.img"]
    arrange(head, "chown -R 0 $TOP/etc")


@pytest.mark.release
@pytest.mark.uid0
@pytest.mark.programs("setfacl")
async def test_a_playbook_that_sets_the_mode_again_undoes_the_remedy_unless_the_agents_group_may_read(head):
    arrange(head, "cd $TOP; text etc/exports '/home *(rw)'; chown 4242:4242 etc/exports; chmod 600 etc/exports")
    remedy = re.search("run `(.*?)`", (await assert_stops(head, "exports"))["todo"])[1]
    arrange(head, remedy.replace(AGENT_USER, "root") + "; chmod 600 $TOP/etc/exports")
    await assert_stops(head, "exports")
    arrange(head, "cd $TOP/etc; chgrp root exports; chmod 640 exports")
    await assert_goes_on(head)


@pytest.mark.release
async def test_closed_exports_stop_nothing_if_the_records_are_complete(head):
    arrange(head, "private $TOP/etc/exports")
    head.set("files", records_complete=True)
    await assert_goes_on(head)


@pytest.mark.release
async def test_the_private_files_of_a_root_file_system_stop_nothing(head):
    put_system(head.store / "node")
    for number in range(1001):
        put(head.store, f"node/usr/lib/{number}.so")
    arrange(head, "private $STORE/node/boot/grub.cfg; closed $STORE/node/boot/efi; ln -s $STORE/node .")
    arrange(head, "menu 'APPEND root=nfs:head:/srv/store/node a=http://head/grub.cfg'")
    await assert_goes_on(head)


async def test_a_missing_path_stops_it_unless_it_is_a_default(head):
    head.set("files", scan_also=("/tftpboot", "/srv/tftp", f"{head.directory}/typo"))
    assert '"scan_also = /tftpboot, /srv/tftp"' in (await assert_stops(head, "typo"))["todo"]
    head.set("files", scan_also=("/tftpboot", "/srv/tftp"))
    assert await list_present_findings(head) == []
    await assert_goes_on(head)


@pytest.mark.release
@pytest.mark.parametrize(
    ("options", "advice"), [("nofail", "`mount "), ("ro,noauto", "scan_also = /var/lib/tftpboot,")]
)
async def test_no_mount_is_advised_for_what_may_be_the_disk_of_another_head(head, options, advice):
    arrange(head, f"fstab $PWD {options}")
    todo = (await assert_stops(head, "srv/tftp"))["todo"]
    assert advice in todo
    assert ("`mount " in todo) is (options == "nofail")


@pytest.mark.root
async def test_a_link_to_another_file_system_stops_it_until_its_target_is_read(head):
    (nas := head.directory / "nas").mkdir()
    with covered(nas, "-t", "ramfs", "nas"):
        arrange(
            head, "text $TOP/nas/menus/a; ln -s $TOP/nas/menus grub; ln -s $TOP/nas/images; ln -s $TOP/nas/a grub.efi"
        )
        assert f"add {nas}/menus to" in (await assert_stops(head, "tftp/grub"))["todo"]
        head.set("files", scan_also=("/srv/tftp", f"{nas}/menus"))
        await assert_goes_on(head)


@pytest.mark.release
async def test_a_listing_that_is_cut_short_stops_it_but_packages_do_not_count(head):
    def fill(suffix):
        first = put(head.tftp, f"mirror/a{suffix}")
        for number in range(MAX_ENTRIES):
            os.link(first, f"{first.parent}/{number}{suffix}")

    put(head.tftp, "one/two/notes", "nothing\n")
    fill(".rpm")
    assert await list_findings(head) == []
    fill(".bin")
    await assert_stops(head, "tftp/mirror")
    head.set("files", scan_also=(f"{head.tftp}/pxelinux.cfg",))
    await assert_goes_on(head)


@pytest.mark.release
async def test_a_menu_with_too_many_words_stops_it(head):
    put(head.tftp, "all.ipxe", "".join(f"a{number} b{number} c{number}\n" for number in range(MAX_WORDS // 3 + 1)))
    assert (await head.ask("DELETE", "/head/files/unused"))[1]["code"] == "suspicious"
    (head.tftp / "all.ipxe").unlink()
    await assert_goes_on(head)


@pytest.mark.release
async def test_a_boot_file_that_the_site_has_excluded_stops_nothing(head):
    arrange(head, "large $STORE/a.ks; menu 'APPEND ks=http://head/a.ks'")
    assert "[files] unsearched" in (await assert_stops(head, "a.ks"))["todo"]
    head.set("files", unsearched=("a.ks",))
    await assert_goes_on(head)


@pytest.mark.release
async def test_menus_do_not_matter_if_the_records_are_complete(head):
    arrange(head, "chmod 0 .")
    head.set("files", records_complete=True)
    await assert_goes_on(head)


@pytest.mark.release
async def test_menus_do_not_matter_beside_the_platform(head):
    arrange(head, "chmod 0 .")
    await head.use_platform()
    await assert_goes_on(head)


@pytest.mark.release
async def test_a_witness_is_silent(head):
    arrange(head, "chmod 0 .")
    await head.files.scan()
    record = await head.records.get("head", head.uid)
    await head.put_head(head.uid, {**record.body, "witness": True})
    assert await list_present_findings(head) == []


@pytest.mark.release
async def test_status_follows_a_repair_and_a_lost_path_without_a_scan(head):
    arrange(head, "private grub/grub.cfg; chmod 0 grub")
    subjects = []
    await head.files.scan()
    for script in ("true", "chmod 755 grub", "chmod 644 grub/grub.cfg", "chmod 0 ."):
        arrange(head, script)
        subjects.append([one["subject"].removeprefix(str(head.tftp)) for one in await list_present_findings(head)])
    assert subjects == [["/grub"], ["/grub/grub.cfg"], [], [""]]


@pytest.mark.release
async def test_many_menus_have_one_remedy_and_a_bounded_number_of_findings(head):
    arrange(head, "for n in $(seq 30); do private pxelinux.cfg/$n; done")
    findings = await list_findings(head)
    assert len(findings) + len(findings[-1]["items"]) == 30
    assert len(findings) < 30
    _, answer = await head.ask("DELETE", "/head/files/unused")
    assert answer["reason"].count("setfacl") == 1


async def test_only_files_that_are_named_one_by_one_still_go(head):
    head.write("tree/old.img")
    plan = [
        {"filename": one["filename"], "modified": one["modified"]}
        for one in await head.data("GET", "/head/files/unused")
    ]
    arrange(head, "chmod 0 pxelinux.cfg/default")
    for query, body in (
        ("", {"plan": plan}),
        ("?recursive=1", {"filenames": ["tree"]}),
        ("?overrule=1", {"filenames": ["tree"]}),
    ):
        status, answer = await head.ask("POST", f"/head/files/remove{query}", body)
        assert (status, answer["code"]) == (409, "suspicious"), query
    answer = await head.answer("POST", "/head/files/remove", {"filenames": ["tree/old.img"]})
    assert (len(answer["data"]), len(answer["meta"]["blockers"])) == (1, 1)
    assert len(await head.data("DELETE", "/head/files/unused?force=1")) == 1
    assert await head.data("DELETE", "/head/files/unused") == []
    assert len(await head.data("DELETE", "/head/files/trash")) == 2


async def test_the_command_names_the_menu_and_never_advises_force(head):
    head.write("tree/old.img")
    arrange(head, "chmod 0 pxelinux.cfg/default")
    for words in (("unused",), ("rm", "--dry-run"), ("rm", "--yes"), ("rm", "--yes", "--recursive", "tree")):
        screen = " ".join(await asyncio.to_thread(on_screen, head.unix, "files", *words, columns=999))
        assert (screen.count("setfacl"), "--force" in screen, "To remove" in screen) == (1, False, False), screen
    assert (await head.ctl("files", "rm", "--yes")).returncode == 1
    named = await head.ctl("files", "rm", "--yes", "old.img")
    assert (named.returncode, "pxelinux.cfg/default" in named.stderr) == (0, True)
    assert (await head.ctl("files", "rm", "--yes", "--force")).returncode == 0
    assert await head.unused() == set()


@pytest.mark.parametrize("searches_before", [1, 2])
async def test_a_menu_that_is_closed_during_a_removal_stops_it(head, searches_before):
    """It is closed before the check that precedes the move, or before the one that follows it."""
    searches = 0

    async def list_references():
        nonlocal searches
        searches += 1
        if searches > searches_before:
            arrange(head, "private boot.ipxe")
        return set()

    head.references._sources.append(_Source(list_references))
    status, answer = await head.ask("DELETE", "/head/files/unused")
    assert (status, answer["code"], searches) == (409, "suspicious", searches_before + 1)
    assert not _read_refusal(status, answer, AgentEndpoint(""), "remove").hint
    assert (head.store / "old.img").exists()


class _Source:
    """A source without objects, which tells when a search begins."""

    def __init__(self, list_references):
        self.list_references = list_references

    async def list_objects(self, *, cached=False):
        return []

    async def list_released(self):
        return {}


async def test_a_prune_keeps_its_images(head):
    uid = await head.add_retired_image("retired")
    await head.wait(2 * DAY)
    arrange(head, "chmod 0 pxelinux.cfg/default")
    for query in ("?dry_run=1", ""):
        result = await head.data("POST", f"/images/prune{query}", {"older_than": "1d"})
        assert (result["images"], [image["uid"] for image in result["kept"]]) == ([], [uid])
        assert "pxelinux.cfg/default" in result["kept"][0]["reason"]
    arrange(head, "chmod 644 pxelinux.cfg/default")
    assert len((await head.data("POST", "/images/prune", {"older_than": "1d"}))["images"]) == 1


async def test_no_directory_is_opened_meanwhile(head):
    head.write("tree/old.img")
    arrange(head, "chmod 555 $STORE/tree; chmod 0 pxelinux.cfg/default")
    answer = await head.answer("POST", "/head/files/remove?recursive=1&dry_run=1", {"filenames": ["tree"]})
    (advice,) = answer["meta"]["access"]
    assert (advice["command"], "pxelinux.cfg/default" in advice["reason"]) == (None, True)


async def test_another_head_learns_that_each_image_may_be_needed(tmp_path):
    with bound_by_modes():
        async with connected_heads(tmp_path, 2) as (asking, asked):
            uid = await asked.data("POST", "/images", {"name": "retired"})
            put(asked.directory, "srv/tftp/boot.ipxe", "boot\n").chmod(0)
            response = await asking.agent.peers.request(asked.uid, "GET", LIST_NEEDED.path, timeout=30)
    assert "boot.ipxe" in response.data[uid]


@pytest.mark.release
async def test_a_default_root_that_the_key_leaves_out_is_a_warning_only_if_it_has_menus(head):
    dhcp = str(put(head.directory, "dhcpd.conf", "ddns-update-style none;\n"))
    put(head.directory, "tftpboot/ipxe.pxe")
    (head.directory / "tftpboot/pxelinux.cfg").mkdir()
    (link := head.directory / "link").symlink_to(head.tftp)
    for places in ((), ("/srv/tftp", dhcp), (f"{head.tftp}/pxelinux.cfg",), (str(head.tftp.parent),), (str(link),)):
        head.set("files", scan_also=places)
        assert await list_findings(head) == [], places
    head.set("files", scan_also=(dhcp,))
    assert [(one["subject"], one["cause"]) for one in await list_findings(head)] == [
        (str(head.tftp), "tftp-root-omitted")
    ]
    assert len(await head.data("DELETE", "/head/files/unused")) == 1


@pytest.mark.release
async def test_status_asks_to_open_no_directory_that_is_excluded_or_the_kernels(head):
    arrange(
        head,
        "closed $STORE/overlays/n1; closed $STORE/scratch/work; closed $STORE/site/work; chmod 100 $STORE/site/work",
    )

    async def list_subjects():
        return sorted(one["subject"] for one in await list_findings(head, "directory-unreadable"))

    head.set("files", keep=("overlays",))
    assert await list_subjects() == ["overlays/n1", "site/work"]
    head.set("files", unsearched=("overlays",))
    assert await list_subjects() == ["site/work"]
