"""The third law for each system call of a search, as SQLite tests its I/O errors."""

import errno
import os

import pytest

from agent.files.disk.store_root import StoreRoot
from agent.files.disk.symlinks import resolve_symlinks
from tests.files.laws.site_head import site_head
from tests.files.laws.sites import CMDLINE, HEAD, Site, Word
from tests.support.agents.local_head import LocalHead
from tests.support.machine.store_files import put, put_overlay

SITE = Site(
    files=("kickstarts/node.ks", "post/gpu.sh", "isos/mlx.img", "trees/9.4/live.img", "hidden.img", "old.img"),
    words=(
        Word(CMDLINE, HEAD, "ks/node.ks"),
        Word("kickstarts/node.ks", HEAD, "post/"),
        Word("kickstarts/node.ks", HEAD, "current"),
        Word("kickstarts/node.ks", HEAD, "vm/top"),
        Word("kickstarts/node.ks", HEAD, ".site/setup"),
        Word("post/gpu.sh", HEAD, "isos/mlx.img"),
    ),
    links=(("latest", "trees/9.4"), ("current", "latest/live.img")),
)
FURTHER_CALLS = [
    pytest.param(name, marks=pytest.mark.release) for name in ("stat", "lstat", "open", "read", "readlink", "pread")
]


class FaultyCall:
    """Replaces a function of `os`. It records its paths in the store, and fails for the path `broken`."""

    def __init__(self, name, store):
        self.paths = set()
        self.broken = None
        self._real = getattr(os, name)
        self._readlink = os.readlink
        self._prefix = f"{store}/"

    def __call__(self, target, *arguments, **options):
        path = self._locate(target)
        if options.get("dir_fd") is not None:
            path = os.path.join(self._locate(options["dir_fd"]), path)
        name = os.path.normpath(path).removeprefix(self._prefix)
        if path.startswith(self._prefix) and not name.startswith(".trash"):
            self.paths.add(name)
            if name == self.broken:
                raise OSError(errno.EIO, os.strerror(errno.EIO), target)
        return self._real(target, *arguments, **options)

    def _locate(self, target):
        return self._readlink(f"/proc/self/fd/{target}") if isinstance(target, int) else os.fsdecode(target)


def names_in(answer):
    return {file["filename"] for file in answer["data"]}


@pytest.mark.release
@pytest.mark.parametrize("function", ["scandir", *FURTHER_CALLS])
def test_an_io_error_lists_no_further_file_and_leaves_no_trace(tmp_path, monkeypatch, function):
    with site_head(tmp_path) as head:
        put(head.store, ".site/setup", "fetch http://head/hidden.img\n")
        put_overlay(head.store, "vm/top", "../bases/base")
        put_overlay(head.store, "bases/base", "")
        call = FaultyCall(function, head.store)
        monkeypatch.setattr(os, function, call)
        assert head.first_search(SITE) == {"old.img"}
        expected = names_in(head.ask()[1])
        assert "bases/base" not in expected
        assert call.paths

        wrong = {}
        for path in sorted(call.paths):
            head.reset()
            head.show(SITE)
            call.broken = path
            status, answer = head.ask()
            call.broken = None
            if status != 200:
                assert status == 503, path
                assert "Input/output error" in answer["reason"]
            elif further := names_in(answer) - expected:
                wrong[path] = further
            assert head.search() == {"old.img"}, path
        assert not wrong


@pytest.mark.parametrize(("function", "path"), [("scandir", "attic"), ("readlink", "attic/link")])
async def test_the_answer_names_what_cannot_be_read_and_the_way_out(tmp_path, monkeypatch, function, path):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0.0)
    put(head.store, "old.img")
    put(head.store, "attic/a.img").with_name("link").symlink_to("a.img")
    call = FaultyCall(function, head.store)
    call.broken = path
    monkeypatch.setattr(os, function, call)
    async with head.built(), head.serving(tasks=[]):
        status, answer = await head.ask("GET", "/head/files/unused")
        assert (status, answer["code"]) == (503, "references-unknown")
        assert f"{path} cannot be read" in answer["reason"]
        assert "[files] unsearched" in answer["reason"]
        head.set("files", unsearched=("attic",))
        assert await head.unused() == {"old.img"}


@pytest.mark.parametrize(("target", "is_reported"), [("store/own", True), ("store/nfs", False), ("nfs", False)])
def test_a_link_to_another_file_system_that_fails_stops_no_search(tmp_path, monkeypatch, target, is_reported):
    put(tmp_path, "store/a.img").with_name("link").symlink_to(put(tmp_path, f"{target}/a.img"))
    call = FaultyCall("lstat", tmp_path)
    call.broken = target
    monkeypatch.setattr(os, "lstat", call)
    errors = {}
    with StoreRoot(tmp_path / "store") as store:
        store.mounts = frozenset({"nfs"})
        resolve_symlinks(store, ["link"], errors.setdefault)
    assert ("link" in errors) == is_reported
