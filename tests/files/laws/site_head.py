"""An agent that is given one site after the other, on a real directory and through its API."""

import asyncio
import contextlib
import itertools
import os
import re
from posixpath import dirname, relpath

import pytest

from agent.copies.local.record_history import RecordHistory
from agent.peers.event_loop import EventLoop
from tests.files.laws.sites import CMDLINE, MENU, MIRROR, REPOSITORY, ROOT, STORE, Site
from tests.files.unused.ownership_site import delete, give_store_to_site, register
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.clock import StillClock
from tests.support.machine.store_files import BINARY, put, put_system
from tests.support.waiting import eventually

_JUNK = "zz.qcow2"
"""No word leads to it. So an agent that keeps everything fails."""
OWNERS = ("agent", pytest.param("site", marks=pytest.mark.release))
"""Each law of the search holds in both kinds of store."""
_BULK = {MIRROR: f"{MIRROR}/Packages", ROOT: f"{ROOT}/usr/lib"}


class SiteHead:
    """Its methods block, because Hypothesis runs no coroutines."""

    def __init__(self, head, run, restart, *, adopts):
        self._adopts = adopts
        self.restart = restart
        self._head = head
        self._run = run
        self._site = Site()
        self._contents = {}
        self._objects = []
        self._system = []
        self._times = itertools.count(1)
        self.store = head.store
        self.menu = head.directory / "srv/tftp/pxelinux.cfg/default"
        put(self.store, _JUNK)

    def first_search(self, site):
        """Return the unused files of a site that is new to the agent."""
        self.reset()
        self.show(site)
        return self.search()

    def reset(self):
        """Empty the store, and let the agent forget it."""
        self._head.set("files", min_age=0.0)
        self.show(Site())
        assert not self.search()

    def hold_former_references(self):
        """Until `reset`, the grace period of a reference does not end, because the agent's clock stands still."""
        self._head.set("files", min_age=0.002)

    @contextlib.contextmanager
    def configured(self, **keys):
        """Change keys of `[files]` for a while."""
        before = self._head.live.config
        self._head.set("files", **keys)
        try:
            yield
        finally:
            self._head.live.config = before

    def add_ballast(self):
        """Register so many files that no cleanup looks like a mistake."""
        for number in range(20):
            put(self.store, f"ballast{number}.bin")
            image = {"name": f"ballast{number}", "content": {"filename": f"ballast{number}.bin"}}
            self._run(self._head.data("POST", "/images", image))

    def clean_up(self, query=""):
        """Return the files of the site that a cleanup takes, and restore them."""
        status, answer = self._run(self._head.ask("DELETE", f"/head/files/unused{query}"))
        if status != 200:
            assert (status, answer["code"]) in ((409, "suspicious"), (503, "references-unknown"))
            return set()
        if filenames := [file["filename"] for file in answer["data"]]:
            self._run(self._head.data("POST", "/head/files/restore", {"filenames": filenames}))
        return self.list_unused(answer)

    def list_remedies(self):
        """Return the commands that the refusal of a cleanup prints."""
        blockers = self.ask()[1]["meta"].get("blockers", ())
        return {command for blocker in blockers for command in re.findall("run `(.*?)`", blocker["reason"])}

    def ask(self):
        """Return the status and the envelope of one search."""
        return self._run(self._head.ask("GET", "/head/files/unused"))

    def search(self):
        """Return the unused files, once the newest file is old enough to be one."""
        answer = self._run(
            eventually(
                lambda: self._head.answer("GET", "/head/files/unused"),
                lambda seen: not any("files.min_age is" in file["reason"] for file in _junk_in(seen["meta"]["kept"])),
            )
        )
        assert _junk_in(answer["data"]), answer
        return self.list_unused(answer)

    def list_unused(self, answer):
        """Return the files of the site that an answer lists."""
        return {file["filename"] for file in answer["data"]}.intersection(self._site.files)

    def show(self, site):
        """Change to this site. A file with the same content is not touched, so the agent may use its cache."""
        contents = dict.fromkeys(site.files, BINARY)
        for text in site.texts:
            contents[text] = "".join(f"fetch {word}\n" for word in self._spell(site, text)) or "true\n"
        for tree in set(self._site.large_trees).difference(site.large_trees):
            self._remove_tree(tree)
        for name in [*(self._contents.keys() - contents.keys()), *dict(self._site.links)]:
            _remove(self.store / name)

        for tree in set(site.large_trees).difference(self._site.large_trees):
            self._add_tree(tree)
        for name, content in sorted(contents.items() - self._contents.items()):
            # Two versions within one tick of the kernel's clock must differ in their times.
            os.utime(put(self.store, name, content), (0, next(self._times)))
        for link, target in site.links:
            (self.store / link).parent.mkdir(parents=True, exist_ok=True)
            (self.store / link).symlink_to(relpath(f"/{target}", f"/{dirname(link)}"))
        put(self.store, _JUNK)
        menu = "".join(f"APPEND fetch={word}\n" for word in self._spell(site, MENU))
        os.utime(put(self.menu.parent, self.menu.name, menu), (0, next(self._times)))
        self._site = site
        self._contents = contents
        self._run(self._replace_objects(site))
        if self._adopts:
            self._run(self._adopt([*site.files, _JUNK]))

    def register_and_delete(self, files):
        """Let an image have each of these files for a while."""
        for number, file in enumerate(files):
            self._run(register(self._head, f"former{number}", file, with_checksum=bool(number % 2)))
        self._run(delete(self._head, *(f"former{number}" for number in range(len(files)))))

    async def _adopt(self, files):
        """Make these files managed. Real objects would leave releases, which keep the files while the clock stands."""
        checker = self._head.agent.copies.own._checker
        copies = await self._head.agent.copies.own.inspect(files)
        await checker.follow_records(copies, RecordHistory(self._head.members().cluster, ()))
        await checker.save()

    def _spell(self, site, place):
        return [word.prefix.replace(STORE, str(self.store)) + word.path for word in site.words_in(place)]

    async def _replace_objects(self, site):
        """A changed boot configuration would keep what its previous version named."""
        while self._objects:
            await self._head.data("DELETE", self._objects.pop())
        if cmdline := " ".join(f"fetch={word}" for word in self._spell(site, CMDLINE)):
            await self._head.data("POST", "/bootconfigs", {"name": "boot", "cmdline": cmdline})
            self._objects.append("/bootconfig/boot")
        if urls := self._spell(site, REPOSITORY):
            await self._head.data("POST", "/repos", {"name": "extras", "urls": urls})
            self._objects.append("/repo/extras")

    def _add_tree(self, tree):
        """The many files are made once, and wait outside the store."""
        spare = self._head.directory / tree
        if not spare.exists():
            for number in range(1001):
                put(spare, f"lib{number}.so" if tree == ROOT else f"p{number}.rpm")
        os.renames(spare, self.store / _BULK[tree])
        if tree == ROOT:
            self._system = put_system(self.store / ROOT)

    def _remove_tree(self, tree):
        if tree == ROOT:
            for path in self._system:
                _remove(path)
        os.renames(self.store / _BULK[tree], self._head.directory / tree)


def _junk_in(files):
    return [file for file in files if file["filename"] == _JUNK]


def _remove(path):
    path.unlink()
    if not any(path.parent.iterdir()):
        os.removedirs(path.parent)


@contextlib.contextmanager
def site_head(directory, owner="agent", *, adopts=True):
    """Run an agent without periodic work, so that only the test starts a search.

    If the `owner` of the store is the site, all files are managed, provided that the head `adopts` them.
    """
    head = LocalHead(directory, clock=StillClock())
    if owner == "site":
        give_store_to_site(head)

    async def serve(ready, done):
        async with head.built(), head.serving(tasks=[]):
            ready.set()
            await done.wait()

    @contextlib.contextmanager
    def serving(loop):
        ready = asyncio.Event()
        done = asyncio.Event()
        server = loop.create_task(serve(ready, done))
        server.add_done_callback(lambda _: ready.set())
        try:
            loop.run_until_complete(ready.wait())
            yield
        finally:
            done.set()
            loop.run_until_complete(server)

    with asyncio.Runner(loop_factory=EventLoop) as runner, contextlib.ExitStack() as stack:

        def restart():
            stack.close()
            stack.enter_context(serving(runner.get_loop()))

        restart()
        yield SiteHead(head, runner.get_loop().run_until_complete, restart, adopts=adopts and owner == "site")
