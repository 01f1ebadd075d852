"""Random uploads, removals and restores, interrupted at any step: no file is lost, no referenced file is missing."""

import asyncio
import os
import shutil
import tempfile
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any, override

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from agent.base.errors import AgentError
from tests.files.disk.cut_files import Cut, CutStore
from tests.support.examples import scale_examples
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import present

NAMES = st.sampled_from(["a", "b", "b!", "d/a", "d/b", "d/e/f", "x.part", "y.old.01", "%2F"])
SPELLINGS: tuple[Callable[[str], str], ...] = (str, "./{}".format, "/{}".format, "d/../{}".format)


class CutReferences(SetReferences):
    """References that change during a removal. Each reading first calls the last function of `meanwhile`."""

    def __init__(self) -> None:
        super().__init__()
        self.meanwhile: list[Callable[[], None]] = []

    @override
    async def list_references(self) -> set[str]:
        if self.meanwhile:
            self.meanwhile.pop()()
        return await super().list_references()


class FileLives(RuleBasedStateMachine):
    """Uploads, references, removals, restores and cuts on a real directory; `contents` is all that there should be."""

    def __init__(self) -> None:
        super().__init__()
        self.root = Path(tempfile.mkdtemp(prefix="lives-", dir="/dev/shm"))
        self.runner = asyncio.Runner()
        self.contents: dict[bytes, str] = {}
        self.spelled: dict[str, str] = {}
        self.uploads = 0

    @initialize()
    def start(self) -> None:
        self.store = CutStore(DISKS, self.root)
        self.references = CutReferences()
        self.references.filenames = {"always"}
        self.setup = FilesSetup(self.store, self.references)
        self.setup.set(root=self.root)
        self.runner.run(self.store.prepare_removal())

    @rule(name=NAMES)
    def upload(self, name: str) -> None:
        """Write a new file beside, and rename it to its place: what was there before is replaced."""
        place = self.root / name
        place.parent.mkdir(parents=True, exist_ok=True)
        if place.exists():
            self.contents.pop(place.read_bytes())
        self.uploads += 1
        content = f"{name} {self.uploads}".encode()
        beside = place.with_name(".upload")
        beside.write_bytes(content)
        beside.rename(place)
        self.contents[content] = name

    @rule(name=NAMES, spelling=st.sampled_from(SPELLINGS))
    def refer(self, name: str, spelling: Callable[[str], str]) -> None:
        """An object refers to a file that was uploaded, be it in its place or in the trash."""
        if name in self.contents.values():
            self._refer(name, spelling)
            self._recover()

    @rule(name=NAMES)
    def forget(self, name: str) -> None:
        """No object refers to it any more."""
        self.references.filenames.discard(self.spelled.pop(name, ""))

    @rule()
    def look(self) -> None:
        """Every listed file is in its place, and no object refers to it."""
        unused = self._run(self.setup.unused())
        assert set(unused or ()) <= present(self.root) - self.spelled.keys()

    @rule(
        steps=st.none() | st.integers(0, 8),
        late=st.lists(st.tuples(NAMES, st.sampled_from(SPELLINGS)), max_size=4),
        held=st.none() | NAMES,
    )
    def remove(self, steps: int | None, late: list[tuple[str, Callable[[str], str]]], held: str | None) -> None:
        """Remove unused files. Perhaps interrupt it, change objects meanwhile, or hold a file open."""
        uploaded = set(self.contents.values())
        self.references.meanwhile = [
            lambda name=name, spelling=spelling: self._refer(name, spelling)  # type: ignore[misc]
            for name, spelling in late
            if name in uploaded
        ]
        self.store.steps = steps
        holder = os.open(self.root / held, os.O_RDONLY) if held in present(self.root) else None
        try:
            self._run(self.setup.service.remove(force=True))
        finally:
            if holder is not None:
                assert held in present(self.root)
                os.close(holder)
        self._recover()

    @rule(names=st.lists(NAMES, min_size=1, max_size=3, unique=True), steps=st.none() | st.integers(0, 2))
    def restore(self, names: list[str], steps: int | None) -> None:
        """Bring files back; where something is in a place, nothing is done at all."""
        self.store.steps = steps
        before = present(self.root)
        done = self._run(self.setup.service.trash.restore(names))
        assert before <= present(self.root)
        if done is not None:
            assert set(names) <= present(self.root)
        self._recover()

    @rule()
    def remove_folders(self) -> None:
        """Somebody tidies up empty directories."""
        for folder in ("d/e", "d"):
            with suppress(OSError):
                (self.root / folder).rmdir()

    @invariant()
    def nothing_is_lost(self) -> None:
        """Every content is once in its place or in the trash; every file that is referred to is in its place."""
        found: dict[bytes, str] = {}
        for name in present(self.root):
            found[(self.root / name).read_bytes()] = name
        slots = [slot for slot in (self.root / ".trash").iterdir() if slot.is_dir()]
        for entry in (entry for slot in slots for entry in slot.iterdir()):
            content = entry.read_bytes()
            assert content not in found
            found[content] = entry.name.replace("%2F", "/").replace("%25", "%")
        assert found == self.contents
        assert self.spelled.keys() <= present(self.root)

    @override
    def teardown(self) -> None:
        self.store.close()
        self.runner.close()
        shutil.rmtree(self.root)

    def _refer(self, name: str, spelling: Callable[[str], str]) -> None:
        self.references.filenames.discard(self.spelled.pop(name, ""))
        self.spelled[name] = spelling(name)
        self.references.filenames.add(self.spelled[name])

    def _recover(self) -> None:
        """Maintain the trash as the agent does, also after a restart."""
        self.store.steps = None
        self.references.meanwhile = []
        self.runner.run(self.setup.service.trash.maintain())

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T | None:
        """Do it to its end, or until it is cut off or refused."""
        try:
            return self.runner.run(work)
        except Cut, AgentError:
            return None


TestFileLives = FileLives.TestCase
TestFileLives.settings = settings(max_examples=scale_examples(20), stateful_step_count=30)
