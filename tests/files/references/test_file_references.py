"""Fields `filename` and all texts can refer to files."""

from contextlib import closing
from pathlib import Path
from typing import Any, override

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.files.disk.dev_store import TrustingFileStore
from agent.records.file_references import find_references
from agent.records.record import Kind, Record
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.machine.disks import DISKS


async def is_kept(filename: str, body: dict[str, Any]) -> bool:
    files = MemoryFiles()
    for name in (filename, "other.iso"):
        files.put(name, b"\0")
    unused = await FilesSetup(files, SetReferences(others=[Record(Kind.REPO, "a" * 32, 1, body)])).unused()
    assert "other.iso" in unused
    return len(unused) == 1


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({}, []),
        ({"filename": "a.iso"}, ["a.iso"]),
        ({"content": {"filename": "a/b.iso", "chksum": "sha1:c", "mtime": "d"}}, ["a/b.iso"]),
        ({"new": [{"deep": [{"filename": "x.a"}]}, {"filename": "y.a"}]}, ["x.a", "y.a"]),
        ({"filename": ["a.b", "c.d", 3, None]}, ["a.b", "c.d"]),
        ({"filename": "rocky9"}, ["rocky9"]),
        ({"filename": "my image.iso"}, ["image.iso", "my", "my image.iso"]),
        ({"filename": "nul\0"}, []),
        ({"filename": "./a//b/"}, ["a/b"]),
        ({"filename": "../store/a"}, ["/store/a"]),
        ({"cmdline": "root=live:http://head1/storage/live.squashfs"}, ["/storage/live.squashfs", "live", "root"]),
        ({"urls": ["file:///srv/store/rocky%209.iso"]},
         ["/srv/store/rocky", "/srv/store/rocky 9.iso", "/srv/store/rocky%209.iso", "9.iso"]),
    ],
)  # fmt: skip
def test_names_in_an_object(body: dict[str, Any], expected: list[str]) -> None:
    # Each `filename` may also be a directory: that name ends with "/.".
    assert [name for name in find_references(body) if not name.endswith("/.")] == expected


def test_a_long_word_takes_linear_time() -> None:
    word = "x" * 2_000_000
    assert find_references({"text": word}) == [word]


@pytest.mark.parametrize(
    ("name", "filename"),
    [
        ("a.iso", "a.iso"),
        ("/srv/store/isos/a.iso", "isos/a.iso"),
        ("/srv/store/repo", "repo/Packages/a.rpm"),
        ("/isos/a.iso", "www/isos/a.iso"),
    ],
)
async def test_a_file_matches_paths_in_and_outside_the_store(name: str, filename: str) -> None:
    assert await is_kept(filename, {"filename": name})


@given(st.text(st.sampled_from("a /.%2Fé:?")))
def test_names_never_contain_the_separators_of_the_database(text: str) -> None:
    assert not [name for name in find_references({"filename": text, "text": text}) if "//" in name or "\0" in name]


@pytest.mark.parametrize(
    ("body", "filename"),
    [
        ({"iso": {"filename": "rocky-9.4"}}, "rocky-9.4/images/install.img"),
        ({"cmdline": "initrd=images/x.img"}, "x.img"),
        ({"cmdline": "inst.repo=rocky/"}, "rocky/vmlinuz"),
        ({"script": "initrd http://h/images/${mac:hexhyp}.img"}, "images/aa-bb.img"),
        ({"script": "kernel http://h/vmlinuz-$(uname -r)"}, "vmlinuz-5.14"),
        ({"script": r"wimboot \\head1\store\winpe\boot.wim"}, "winpe/boot.wim"),
        ({"description": "needs “rescue.iso” too"}, "rescue.iso"),
        ({"description": "需要“rescue.iso”文件"}, "rescue.iso"),
        ({"urls": ["http://h/get?file=+rescue.iso+&x=1"]}, "rescue.iso"),
        ({"urls": ["http://h/get?file=my+image.iso"]}, "my image.iso"),
        ({"urls": ["http://h/repos/Bob%E2%80%99s"]}, "repos/Bob\u2019s/x.rpm"),
        ({"urls": ["http://h/repos/my%20repo"]}, "repos/my repo/x.rpm"),
        ({"urls": ["http://h/vmlinuz-6.1+rt"]}, "vmlinuz-6.1+rt"),
        ({"urls": ["http://h/rocky9/os/"]}, "www/rocky9/os/repodata/repomd.xml"),
        ({"urls": ["http://h/$releasever-$basearch/"]}, "9-x86_64/a.rpm"),
        ({"script": "initrd http://h/n-${arch}.img"}, "www/n-x86_64.img"),
        ({"cmdline": "root=live:http://h/storage/${role}-${arch}"}, "compute-x86_64"),
        ({"keys": ["http://h/keys/KEY-$releasever"]}, "keys/KEY-9"),
        ({"urls": ["http://h/rocky9/"]}, "www/html/rocky9/Packages/a.rpm"),
        ({"urls": ["http://h/kernels/${kernel}"]}, "www/kernels/vmlinuz"),
        ({"cmdline": "rd.live.dir=rocky9"}, "rocky9/squashfs.img"),
        ({"urls": ["http://h/s/caf%E9.iso"]}, "caf\udce9.iso"),
        ({"files": {"a.img": {"size": 1}}}, "a.img"),
    ],
)
async def test_a_file_is_referenced_in_doubt(body: dict[str, Any], filename: str) -> None:
    assert await is_kept(filename, body)


@pytest.mark.parametrize(
    ("text", "filename"),
    [
        ("https://repo.example.com/el/$releasever-$basearch/", "old-1.iso"),
        ("https://repo.example.com/rhel-$releasever-$basearch", "rhel-8.6-x86_64-dvd.iso"),
    ],
)
async def test_a_similar_path_elsewhere_keeps_no_file(text: str, filename: str) -> None:
    assert not await is_kept(filename, {"text": text})


class StaleIndex(SetReferences):
    """The index has names that no object has."""

    @override
    async def list_references(self) -> set[str]:
        return {"old.iso", ".hidden"}


async def test_the_index_of_names_keeps_no_file_and_lists_no_hidden_one(tmp_path: Path) -> None:
    for name in ("old.iso", ".hidden"):
        (tmp_path / name).write_bytes(b"\0")
    with closing(TrustingFileStore(DISKS, tmp_path)) as store:
        assert await FilesSetup(store, StaleIndex()).unused() == ["old.iso"]
