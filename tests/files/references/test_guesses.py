"""What a text certainly names stays without a word. What it may name is listed with the cause, and can be overruled."""

from os.path import dirname, relpath

import pytest

from agent.ctl.commands.files.kept_views import format_kept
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
    (f"sanboot {URL}/a.iso", "a.iso.gpg"),
    (f"sanboot {URL}/a.iso", "a.iso.sha256.asc"),
    (f"curl {URL}/a.iso.sha256", "a.iso.sha256.asc"),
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
    ("set os rocky", "www/rocky/Packages/a.rpm", "rocky"),
    ("tree=${os:-rocky}", "www/rocky/Packages/a.rpm", "rocky"),
    ("url --url=http://10.0.0.1/pub/rocky/9/os", "mirrors/rocky/9/os/a.rpm", "rocky/9/os"),
    ("url --url=http://10.0.0.1/el9/x86_64/os", "mirrors/9/x86_64/os/a.rpm", "x86_64/os"),
    ("url --url=https://boot.example.org/pub/rocky/", "mirrors/rocky/a.rpm", "rocky"),
    ("url --url=http://10.0.0.1/pub/rocky-$v/os", "mirrors/rocky-9/os/a.rpm", "rocky-$v/os"),
    (f"{'a' * 64}  former.iso", "ks/former.iso", "former.iso"),
    (f"SHA256 (former.iso) = {'a' * 64}", "ks/former.iso", "former.iso"),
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
    (f"sanboot {URL}/a.iso", "a.iso.old.00"),
    ("url --url=https://example.org/rocky/9/BaseOS/x86_64/os/", "el7/x86_64/os/a.rpm"),
    ("# Packages\n%packages", "el7/Packages/a.rpm"),
    ("mkdir /var/log", "attic/log/a.gz"),
]


@pytest.mark.parametrize(("text", "filename"), CERTAIN, ids=ascii)
async def test_a_literal_path_is_certain(text: str, filename: str) -> None:
    setup = make_site(text, filename, "stray.qcow2")
    assert (await setup.unused(), await setup.kept()) == (["stray.qcow2"], {})


@pytest.mark.quick_cases(3)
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


@pytest.mark.parametrize("shorter", ["mirrors/rocky/8/os/a.rpm", "os/a.rpm"])
async def test_the_directory_with_the_longest_common_ending_is_kept(shorter: str) -> None:
    trees = ("mirrors/rocky/9/os/a.rpm", "mirrors/alma/9/os/a.rpm", shorter)
    unused = await make_site("url --url=http://10.0.0.1/pub/rocky/9/os", *trees).unused()
    assert set(unused) == set(trees[1:]) - {"os/a.rpm"}


async def test_a_key_does_not_hide_the_directory_of_its_name() -> None:
    assert await make_site("set os rocky", "rocky.gpg", "www/rocky/a.rpm").unused() == ["rocky.gpg"]


@pytest.mark.parametrize(
    ("path", "line"),
    [
        ("media/SHA256SUMS", "{sum}  {name}"),
        ("media/md5sum.txt", "{sum} *{name}"),
        ("media/Rocky-9-CHECKSUM", "SHA256 ({name}) = {sum}"),
        ("SHA256SUMS", "{sum}  ./media/{name}"),
    ],
)
async def test_a_list_of_checksums_stays_with_its_file_and_keeps_no_other(path: str, line: str) -> None:
    setup = make_site(f"sanboot {URL}/media/a.iso", "media/a.iso", "media/former.iso", f"{path}.gpg")
    lines = [line.format(sum="a" * 64, name=name) for name in ("a.iso", "former.iso")]
    setup.store.put(path, "\n".join(lines).encode())
    setup.store.put(f"{path}.old", lines[1].encode())
    assert (sorted(await setup.unused()), await setup.kept()) == (sorted(["media/former.iso", f"{path}.old"]), {})
    assert [use.name for use in await setup.all_references.uses(path)] == ["boot"]


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("path", ["media/el9/SHA256SUMS", "media/Rocky-9-CHECKSUM", "SHA256SUMS"])
@pytest.mark.parametrize("name", ["a.iso", "a.raw.xz"])
@pytest.mark.parametrize("pattern", ["a.iso a.raw.xz", "latest"])
async def test_checksums_stay_with_a_file_that_only_keep_protects(path: str, name: str, pattern: str) -> None:
    file = f"media/el9/{name}"
    kept = [file, f"{file}.gpg", f"{file}.sha256.asc", f"{path}.gpg"]
    setup = make_site("text", "media/el9/former.iso", *kept)
    setup.store.symlinks = {"latest": file}
    setup.set(keep=(pattern,))
    lines = [f"{'a' * 64}  {relpath(one, dirname(path) or '.')}" for one in (file, "media/el9/former.iso")]
    setup.store.put(path, "\n".join(lines).encode())
    setup.store.put(f"{path}.old", lines[1].encode())
    assert set(await setup.unused()) == {"media/el9/former.iso", f"{path}.old"}
    assert {one for one, reason in (await setup.kept()).items() if "files.keep" in reason} == {path, *kept}


async def test_a_signature_stays_with_a_checksum_that_keep_protects() -> None:
    setup = make_site("text", "a.iso", "a.iso.sha256", "a.iso.sha256.asc")
    setup.set(keep=("*.sha256",))
    assert await setup.unused() == ["a.iso"]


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
        "dropped.iso": "a text file named it",
    }


async def test_overruling_takes_a_directory() -> None:
    guessed = ["old/a.rpm", "old/el6/b.rpm"]
    setup = make_site(f"# the old way\nsanboot {URL}/old/needed.iso", *guessed, "old/needed.iso", "older/c.rpm")
    (group,) = (await setup.service.find_unused()).meta["kept_groups"]
    assert group.overrule == "old"
    assert (await setup.service.remove({"old"}, force=True)).removed == []
    assert (await setup.service.remove({""}, overrule=True, force=True)).removed == []
    assert (await setup.service.remove({"old"}, modified={"old": "x"}, overrule=True, force=True)).removed == []

    removal = await setup.service.remove({"old"}, overrule=True, force=True)

    assert [file.filename for file in removal.removed] == guessed
    assert [file.filename for file in removal.meta["kept"]] == ["old/needed.iso"]


async def test_overruling_is_not_advised_for_a_file_that_another_rule_keeps() -> None:
    setup = make_site("sanboot $distro.iso", "a.iso")
    advice = str(format_kept((await setup.service.find_unused()).meta)[-1])
    assert ("--overrule" in advice, "a.iso" in advice) == (True, False)
    setup.set(keep=("a.iso",))
    assert not any("--overrule" in str(line) for line in format_kept((await setup.service.find_unused()).meta))
    (kept,) = (await setup.service.remove({"a.iso"}, force=True)).meta["kept"]
    reason = 'may be meant by "$distro.iso" in ks/node.ks:1. Apart from that: matches `a.iso` of files.keep'
    assert (kept.reason, kept.command) == (reason, None)


async def test_a_removal_names_the_links_that_it_leaves_dangling() -> None:
    setup = make_site("text", "el7/former.iso", "other.iso")
    setup.store.symlinks = {"latest.iso": "el7/former.iso"}
    (link,) = (await setup.service.remove(force=True)).meta["dangling"]
    assert (link.link, link.target) == ("latest.iso", "el7/former.iso")
