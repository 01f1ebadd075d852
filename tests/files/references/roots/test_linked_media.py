"""A linked installation medium keeps what a site has written on it, and nothing for its own manual and kernels."""

import pytest

from tests.files.references.roots.test_store_mounts import mount  # noqa: F401
from tests.files.unused.test_unread_menus import assert_stops, head  # noqa: F401

pytestmark = [pytest.mark.root, pytest.mark.programs("mksquashfs")]

_HELPERS = """DVD=$TOP/dvd; TFTP=$TOP/srv/tftp; mkdir $DVD
outside() { medium $TOP/docs/mnt; ln -s $TOP/docs/mnt/$1 $TFTP/${2:-dvd}; }
inside() { medium el9; ln -s $STORE/el9/$1 $TFTP/${2:-dvd}; }
"""
"""The last two take the directory of the medium to which the link leads, and the name of the link."""
_MANUAL = """binary images/el8.img; binary debs/bash.deb; text $DVD/grub.cfg
for name in doc/a/notes.txt DOCS/notes help/a.html A.HTM; do text $DVD/$name 'Copy it to /images/'; done
for name in md5sum.txt pool/SHA256SUMS; do text $DVD/$name "$(md5sum debs/bash.deb)"; done
for line in '-----BEGIN PGP SIGNED MESSAGE-----' 'Hash: SHA256' '' '# 5000 bytes' "$(sha256sum --tag debs/bash.deb)"
do echo "$line" >> $DVD/CHECKSUM; done
printf '%s\\n' '-----BEGIN PGP SIGNATURE-----' 'Comment: https://vendor.example/' '' iQIzBAEB >> $DVD/CHECKSUM
echo '-----END PGP SIGNATURE-----' >> $DVD/CHECKSUM
"""
_RHEL = """for name in images/pxeboot/{vmlinuz,initrd.img} isolinux/{initrd.img,linux}; do binary $DVD/$name; done
ln -s ../images/pxeboot/vmlinuz $DVD/isolinux
text $DVD/EFI/BOOT/grub.cfg 'linuxefi /images/pxeboot/vmlinuz'
text $DVD/EFI/BOOT/grub.cfg 'initrdefi /images/pxeboot/initrd.img'
text $DVD/isolinux/isolinux.cfg 'kernel linux'; text $DVD/isolinux/isolinux.cfg "$LIVE initrd=initrd.img"
text $DVD/EFI/BOOT/site.cfg "$LIVE"
for name in el8/images/pxeboot/{vmlinuz,initrd.img} compute/initrd.img linux/el7.iso; do binary $name; done
"""
RETIRED = {
    "old.img",
    "el8/images/pxeboot/vmlinuz",
    "el8/images/pxeboot/initrd.img",
    "compute/initrd.img",
    "linux/el7.iso",
}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "link", ["outside", "inside", "outside . redhat", "outside doc manual", "medium el9; serve; ln -s el9 boot"]
)
async def test_manuals_and_lists_of_checksums_keep_nothing(head, mount, link):  # noqa: F811
    mount(_HELPERS + _MANUAL + link)
    listing = await head.answer("GET", "/head/files/unused")
    assert await head.unneeded() == {"old.img", "live.img", "images/el8.img", "debs/bash.deb"}
    assert "unread" not in listing["meta"]


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "script",
    [
        'text $DVD/hosts/n1 "$LIVE"; outside',
        'text $DVD/docs/gpu.cfg "$LIVE"; outside',
        'text $DVD/docs/gpu "$LIVE"; outside; text $TFTP/pxelinux.cfg/default "INCLUDE dvd/docs/gpu"',
        'text $DVD/docs/gpu "$LIVE"; outside; text $TFTP/boot.ipxe "chain dvd/docs/gpu"',
        'text $DVD/docs/post.sh "$LIVE"; text $DVD/ks.cfg "sh /run/install/repo/docs/post.sh"; inside',
        'text $DVD/docs/checksum.sh "$LIVE"; text $TFTP/ks.cfg "sh /run/install/repo/docs/checksum.sh"; outside',
        'text $DVD/docs/net/n1 "$LIVE"; outside docs/net grub',
        'text $DVD/docs/gpu "$LIVE"; mkdir $TFTP/pxelinux.cfg; outside docs/gpu pxelinux.cfg/0A',
        'text $DVD/n1.html "$LIVE"; text $DVD/a.cfg "APPEND inst.ks=http://head/dvd/n1.html"; outside',
        'text $DVD/hosts/doc/n1 "$LIVE"; inside',
        'text $DVD/docker/n1 "$LIVE"; inside',
        'text $DVD/verify-checksums "$LIVE"; inside',
        'for line in "#!/bin/sh" "$(md5sum live.img)" "$LIVE"; do text $DVD/md5sum.sh "$line"; done; inside',
        'for line in "md5sum -c <<E" "$(md5sum live.img)" E; do text $DVD/checksum.sh "$line"; done; outside',
        'text $DVD/a.cfg "INCLUDE docs/b"; text $DVD/docs/b "INCLUDE docs/c"; text $DVD/docs/c "$LIVE"; outside',
        'text $TFTP/doc/n1.html "$LIVE"; outside',
        'text $DVD/doc/n1.html "$LIVE"; medium $TFTP/site; ln -s site $TFTP/current',
    ],
)
async def test_every_other_text_keeps_its_files(head, mount, script):  # noqa: F811
    mount(_HELPERS + script)
    assert await head.unused() == {"old.img"}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("before", [1000, 0])
@pytest.mark.parametrize(
    "line",
    [
        "$SUM  http://head/live.img",
        "$SUM  head:$STORE/live.img",
        "$SUM  $STORE/live.img",
        "$SUM *$STORE/live.img",
        "MD5 ($STORE/live.img) = $SUM",
        "$SUM  ../live.img",
        r"$SUM  \${base}/live.img",
        "$LIVE",
    ],
)
async def test_a_list_of_checksums_counts_if_any_line_is_about_more_than_the_medium(head, mount, line, before):  # noqa: F811
    own_files = f'for n in $(seq {before}); do echo "$SUM  pool/$n.deb"; done > $DVD/md5sum.txt'
    mount(f'{_HELPERS}SUM={"0" * 32}; {own_files}; text $DVD/md5sum.txt "{line}"; inside')
    assert await head.unused() == {"old.img"}


@pytest.mark.release
async def test_a_line_after_the_signature_of_a_list_counts(head, mount):  # noqa: F811
    mount(f'{_HELPERS}{_MANUAL}text $DVD/CHECKSUM "$LIVE"; outside')
    assert "live.img" not in await head.unused()


@pytest.mark.release
async def test_the_other_texts_of_a_medium_leave_room_for_one_that_is_loaded(head, mount):  # noqa: F811
    others = "mkdir $DVD/pool; for n in $(seq 16); do printf '%1023s\\n' $(seq 1024) > $DVD/pool/$n.txt; done"
    mount(f'{_HELPERS}{others}; text $DVD/docs/gpu "$LIVE"; text $TFTP/boot.ipxe "chain dvd/docs/gpu"; outside')
    assert await head.unused() == {"old.img"}


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    "script",
    [
        "text $TFTP/boot.ipxe 'chain dvd/docs/${hostname}'; outside",
        "text $TFTP/pxelinux.cfg/default 'CONFIG n1'; outside docs/n-gpu n1",
        "text $TFTP/boot.ipxe 'chain site/n-gpu'; outside docs site",
        "text $TFTP/boot.ipxe 'chain site/${hostname}'; outside docs site",
        "text $TFTP/boot.ipxe 'chain dvd/docs/n-${role}'; outside",
        "text $TFTP/grub.cfg 'source $prefix/n-gpu'; outside",
        "text $TFTP/boot.ipxe 'chain dvd/docs/a'; text $DVD/docs/a 'chain n-gpu'; text $DVD/docs/n-gpu a; outside",
        "text $TFTP/boot.ipxe 'chain hosts/n1'; text $TFTP/hosts/n1 'chain /dvd/docs/n-gpu'; outside",
        "text $DVD/a.cfg 'INCLUDE main'; text $DVD/main 'CONFIG docs/n-gpu'; inside",
    ],
)
async def test_a_text_below_docs_counts_however_another_one_loads_it(head, mount, script):  # noqa: F811
    mount(f'{_HELPERS}text $DVD/docs/n-gpu "$LIVE"; {script}')
    assert await head.unused() == {"old.img"}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "line", ["# See help/a.html", "# See /DOCS/ and doc/a", "APPEND integrity-check /md5sum.txt", "KERNEL ${name}.txt"]
)
async def test_a_mention_in_a_menu_does_not_open_the_manual(head, mount, line):  # noqa: F811
    mount(f"{_HELPERS}{_MANUAL}text $DVD/grub.cfg '{line}'; outside")
    assert await head.unused() == {"old.img", "live.img", "images/el8.img", "debs/bash.deb"}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "link", ["inside", "outside", "inside EFI/BOOT uefi", "outside EFI/BOOT uefi", "own images; inside"]
)
async def test_the_names_of_a_mediums_own_files_keep_no_namesakes_elsewhere(head, mount, link):  # noqa: F811
    mount(_HELPERS + _RHEL + link)
    assert await head.unused() == RETIRED


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("script", "kept"),
    [
        ("inside", "images/pxeboot/vmlinuz"),
        ("inside", "initrd.img"),
        ("outside EFI/BOOT uefi", "images/pxeboot/vmlinuz"),
        ("inside; ln -s $STORE $TFTP/images", "pxeboot/vmlinuz"),
        ("medium www/el9; ln -s $STORE/www/el9 $TFTP", "www/images/pxeboot/vmlinuz"),
        ("text $DVD/a.ipxe 'initrd http://head/isolinux/initrd.img'; inside", "el9.4/isolinux/initrd.img"),
        ("text $DVD/a.ipxe 'kernel /gpu/vmlinuz'; inside", "nodes/gpu/vmlinuz"),
        ("ln -s . $DVD/el7; text $DVD/a.cfg 'repo /el7/'; inside", "el7/Release"),
        ("medium el9; serve; ln -s el9 boot", "el9.4/images/pxeboot/vmlinuz"),
    ],
)
async def test_a_word_keeps_what_a_server_may_deliver_for_it(head, mount, script, kept):  # noqa: F811
    mount(f"{_HELPERS}{_RHEL}binary {kept}; {script}")
    unused = await head.unused()
    assert "old.img" in unused
    assert kept not in unused


@pytest.mark.release
@pytest.mark.parametrize(
    ("script", "closed"), [(":", "ks/n1"), (":", "ks"), ("own ks", "ks/n1"), ("mkdir $TOP/a; ln -s $TOP/a ks", "ks/n1")]
)
async def test_a_namesake_in_the_store_is_read_and_stops_a_cleanup_while_closed(head, mount, script, closed):  # noqa: F811
    menu = 'text $DVD/ks/n1; text $DVD/grub.cfg "linux k inst.ks=/ks/n1"'
    mount(f'{_HELPERS}{script}; {menu}; text ks/n1 "$LIVE"; inside')
    assert await head.unused() == {"old.img"}
    (head.store / closed).chmod(0)
    await assert_stops(head, "ks/n1")
