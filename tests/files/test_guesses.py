"""What a text certainly names stays without a word. What it may name is listed with the cause, and can be overruled."""

from __future__ import annotations

import pytest

from tests.files.small_store import BINARY, HOUR, URL, make_site
from tests.support.fakes.file_service import FilesSetup

CERTAIN = [
    (f"liveimg --url={URL}/img/a.img", "img/a.img"),
    ("liveimg --url=http://10.0.0.1/pxe/files/a.img", "a.img"),
    ("liveimg --url=https://boot.example.org/store/a.img", "a.img"),
    ("kernel ${base}/el9/vmlinuz", "el9/vmlinuz"),
    ("%include common.ks", "ks/common.ks"),
    ("%include ../common.ks", "common.ks"),
    (f"url --url={URL}/el9/os/", "el9/os/Packages/a.rpm"),
    ("inst.repo=nfs:head1:/srv/store/el9", "el9/Packages/a.rpm"),
    ("url --url=http://head1/el9/os", "www/el9/os/Packages/a.rpm"),
    (f"sanboot {URL}/a.iso", "a.iso.sha256"),
    ('cp "Rocky 9.iso" /mnt', "Rocky 9.iso"),
    (f"sanboot {URL}/caf%E9.iso", "caf\udce9.iso"),
]
POSSIBLE = [
    ("sanboot $distro.iso", "attic/former.iso", "$distro.iso"),
    ('sanboot "$distro".iso', "former.iso", "*.iso"),
    ("sanboot ${base}/${name}.iso", "attic/former.iso", "${base}/${name}.iso"),
    ("sanboot https://user:secret@head1/secret/img/gpu-$v.img?key=secret", "img/gpu-9.img", "img/gpu-$v.img"),
    ("set os rocky9", "rocky9/Packages/a.rpm", "rocky9"),
    ("item rocky9 Rocky Linux", "trees/rocky9/Packages/a.rpm", "rocky9"),
    ("set os rocky${version}", "rocky9/Packages/a.rpm", "rocky${version}"),
    ("name=rocky release=9 tree=$name$release", "rocky9/Packages/a.rpm", "rocky ... 9"),
    ("part /boot --size=1024", "boot/el7/former.img", "/boot"),
    ("kernel http://mirror.example.org/el9/vmlinuz", "el7/vmlinuz", "vmlinuz"),
    ("url --url=https://mirror.example.org/pub/el9", "el9/Packages/a.rpm", "el9"),
    (f"# liveimg --url={URL}/former.img", "former.img", "former.img"),
    ("boot", "boot", "boot"),
]
UNUSED = [
    ("hostnamectl set-hostname $rack-$slot", "debian-11.iso"),
    ("ln -s /dev/disk/by-id/$bus-$serial $name.$suffix", "debian-11.iso"),
    ("echo $name", "ks/node17.log"),
    ("network --hostname=node17\n%post --log=$file\nlog done", "ks/node17.log"),
    ("rm /var/log/*.log", "node17.log"),
    ("boot", "boot/former.img"),
    (f"url --url={URL}/mirror/", "mirror/.big.iso.Xa81Qz"),
    ("set arch x86_64", "el7/x86_64/Packages/a.rpm"),
    ("url --url=https://example.org/rocky/$releasever/BaseOS/$basearch/os/", "el7/x86_64/os/a.rpm"),
    (f"kernel {URL}/el9/vmlinuz", "el9/vmlinuz.old"),
]


@pytest.mark.parametrize(("text", "filename"), CERTAIN, ids=ascii)
async def test_a_literal_path_is_certain(text: str, filename: str) -> None:
    setup = make_site(text, filename, "stray.qcow2")
    assert (await setup.unused(), await setup.kept()) == (["stray.qcow2"], {})


@pytest.mark.parametrize(("text", "filename", "word"), POSSIBLE)
async def test_a_guess_is_listed_with_its_word_and_line(text: str, filename: str, word: str) -> None:
    setup = make_site(f"text\n\n{text}\n", filename, "stray.qcow2")
    assert await setup.unused() == ["stray.qcow2"]
    assert await setup.kept() == {filename: f'may be meant by "{word}" in ks/node.ks:3'}


@pytest.mark.parametrize(("text", "filename"), UNUSED)
async def test_punctuation_and_common_words_are_no_evidence(text: str, filename: str) -> None:
    assert await make_site(text, filename).unused() == [filename]


async def test_the_value_of_a_variable_may_be_in_another_text() -> None:
    setup = make_site("set os rocky9\nchain boot.ipxe", "rocky9/Packages/a.rpm", "alma8/Packages/a.rpm")
    setup.store.put("ks/boot.ipxe", b"kernel vmlinuz inst.repo=${base}/${os}")
    assert await setup.unused() == ["alma8/Packages/a.rpm"]


async def test_a_treeinfo_leads_to_the_other_repository_of_its_release() -> None:
    trees = [f"{release}/{repo}/os/a.rpm" for release in ("el8", "el9") for repo in ("AppStream", "BaseOS")]
    setup = make_site(f"url --url={URL}/el9/BaseOS/os", *trees)
    setup.store.put("el9/BaseOS/os/.treeinfo", b"[variant-AppStream]\nrepository = ../../AppStream/os/\n")
    assert (sorted(await setup.unused()), await setup.kept()) == (trees[:2], {})


async def test_a_directory_keeps_what_its_links_lead_to() -> None:
    setup = make_site(f"url --url={URL}/links", "mirror/el9/a.rpm", "mirror/el8/a.rpm")
    setup.store.symlinks = {"links/current": "mirror/el9"}
    assert await setup.unused() == ["mirror/el8/a.rpm"]


async def test_the_files_of_one_guess_are_one_group_with_their_size() -> None:
    setup = make_site("text\nsanboot $distro.iso\nsanboot new.iso", "a.iso", "old/b.iso", "new.iso")
    meta = (await setup.service.find_unused()).meta
    (group,) = meta["kept_groups"]
    assert (group.word, group.place, group.files, group.first) == ("$distro.iso", "ks/node.ks:2", 2, "a.iso")
    assert group.bytes == sum(file.size for file in meta["kept"]) > 0
    assert meta["kept_total"] == 2


async def test_what_a_guessed_text_names_is_a_guess_too() -> None:
    setup = make_site("%include $role.ks", "gpu.img")
    setup.store.put("gpu.ks", f"liveimg --url={URL}/gpu.img".encode())
    assert await setup.kept() == dict.fromkeys(("gpu.ks", "gpu.img"), 'may be meant by "$role.ks" in ks/node.ks:1')


async def test_an_overruled_file_stays_in_the_trash_until_a_text_names_it_literally() -> None:
    setup = make_site("sanboot $distro.iso", "a.iso", "b.iso", "c.iso")
    setup.set(min_age=HOUR)
    await setup.wait(2 * HOUR)
    (kept,) = (await setup.service.remove({"a.iso"}, force=True)).meta["kept"]
    assert kept.command == "cw-headctl files rm --overrule a.iso"

    removal = await setup.service.remove({"a.iso", "b.iso"}, overrule=True)
    assert [file.filename for file in removal.removed] == ["a.iso", "b.iso"]
    setup = FilesSetup(setup.store, setup.references, setup.clock, setup.live, text_state=setup.text_state)
    await setup.wait(1)
    assert {"a.iso", "b.iso"}.isdisjoint(setup.store.files)

    setup.store.put("ks/node.ks", b"sanboot $distro.iso\nsanboot a.iso")
    deleted, _ = await setup.service.trash.empty()
    assert [file.filename for file in deleted] == ["b.iso"]
    assert {"a.iso", "c.iso"} <= setup.store.files.keys()


async def test_overruling_bypasses_no_other_guard() -> None:
    names = {"literal.iso", "kept.iso", "young.iso", "dropped.iso"}
    setup = make_site("sanboot $distro.iso literal.iso dropped.iso", *names)
    setup.set(min_age=HOUR, keep=("kept.iso",))
    await setup.wait(2 * HOUR)
    await setup.unused()
    setup.store.put("young.iso", BINARY)
    setup.store.put("ks/node.ks", b"sanboot $distro.iso literal.iso")

    removal = await setup.service.remove(names, overrule=True, force=True)

    assert removal.removed == []
    assert {file.filename: file.reason.split(":")[0].split(". ")[0] for file in removal.meta["kept"]} == {
        "literal.iso": "an object refers to it",
        "kept.iso": "matches `kept.iso` of files.keep",
        "young.iso": "is only 0 s old",
        "dropped.iso": "a text file named it less than files.min_age ago",
    }


async def test_a_removal_names_the_links_that_it_leaves_dangling() -> None:
    setup = make_site("text", "el7/former.iso", "other.iso")
    setup.store.symlinks = {"latest.iso": "el7/former.iso"}
    (link,) = (await setup.service.remove(force=True)).meta["dangling"]
    assert (link.link, link.target) == ("latest.iso", "el7/former.iso")
