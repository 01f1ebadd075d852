"""The result of one search: the graph, and what the rules of a removal ask it. Pure."""

from collections.abc import Collection, Container, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain

from agent.base.text.advice import Text
from agent.files.blockers import Blocker
from agent.files.file_store import ScanResult
from agent.files.objects.filename_fields import is_free_text
from agent.files.objects.links import StoredObject
from agent.files.paths import escape_non_utf8
from agent.files.references.graph import Graph, Mark, Marks, Source
from agent.files.references.roots.fields import ObjectKey, key_of
from agent.files.references.roots.host_files import HostReferences
from agent.files.references.store_owner import StoreOwner
from agent.files.unused_rules import UntracedFiles
from agent.files.wire import UnaskedHead, UnreadText

_NAMED_BY_FORMER_TEXT = "a text file names it that was referenced a short time ago"


@dataclass(frozen=True)
class ReferenceSearch:
    """The references to the files of the store at one moment."""

    graph: Graph
    scan: ScanResult
    objects: Sequence[StoredObject]
    fields: Mapping[ObjectKey, Sequence[Source]]
    """The roots of each object."""
    overruled: Container[str]
    unread: Sequence[UnreadText] = ()
    unasked: Sequence[UnaskedHead] = ()
    """If the other heads were asked: those whose texts are not known, or only from an earlier answer."""
    unanswered: Sequence[str] = ()
    """The uids of those among them that should have answered. They may need any file."""
    incomplete: Collection[str] = ()
    """The directories of which the scan has only some files, because of `[files] unsearched`."""
    of_host: HostReferences = field(default_factory=HostReferences)
    blockers: Sequence[Blocker] = ()
    """While there is one, any file may be needed. Only a person who names a file may remove it."""
    menu_blockers: Sequence[Blocker] = ()
    """Those of them that are unread menus."""
    menu_stamp: Hashable = None
    """See `HostTexts.take_stamp`."""
    store_owner: StoreOwner = StoreOwner.SITE

    @cached_property
    def nameless(self) -> UntracedFiles:
        """The files that the objects describe without a `filename`, or that may have been moved."""
        return UntracedFiles(self.objects)

    @property
    def has_gaps(self) -> bool:
        """Whether the scan has left out files that a plain scan would list, or has met an I/O error."""
        skipped = {directory.filename for directory in self.scan.skipped}
        return bool(self.incomplete or skipped.difference(self.scan.denied, self.scan.mounts))

    def list_unscanned(self) -> list[str]:
        """Return the directories that may have more files than the scan has found."""
        return [*self.incomplete, *(directory.filename for directory in self.scan.skipped)]

    def list_files(self) -> Iterator[str]:
        """Yield all files of the store."""
        return chain(self.scan.referenced, self.scan.unreferenced)

    def is_referenced(self, filename: str) -> bool:
        """Return whether a root leads to a file. For one that was overruled, only certain edges count."""
        mark = self.graph.marks.find(filename)
        if mark is None:
            return False
        return mark.cause is None or escape_non_utf8(filename) not in self.overruled

    def filter_referenced(self, filenames: Iterable[str]) -> set[str]:
        """Return the files to which a root leads."""
        return set(filter(self.is_referenced, filenames))

    def explain_needed(self, filenames: Iterable[str]) -> dict[str, Text]:
        """Return the files to which a root leads, or led a short time ago, each with the reason."""
        reasons: dict[str, Text] = {}
        for filename in filenames:
            if self.is_referenced(filename):
                reasons[filename] = "an object refers to it"
            elif reason := self.explain_released(filename):
                reasons[filename] = reason
        return reasons

    def find_guesses(self, filenames: Iterable[str]) -> dict[str, Mark]:
        """Return those files of the store that only guesses keep, each with the one that explains it."""
        marks = ((name, self.graph.marks.find(name)) for name in filenames)
        causes = {name: cause for name, mark in marks if mark and (cause := self.graph.marks.find_cause(name, mark))}
        return {name: cause for name, cause in causes.items() if name in self.graph.index.files_named(name)}

    def explain_released(self, filename: str, *, is_overruled: bool = False) -> Text | None:
        """Return why a former reference to a file still counts, or None."""
        mark = self.graph.former_marks.find(filename)
        if mark is None or (mark.cause and (is_overruled or escape_non_utf8(filename) in self.overruled)):
            return None
        return self.graph.former_roots.get(mark.source, _NAMED_BY_FORMER_TEXT)

    def divide(self) -> tuple[list[str], dict[Mark, list[str]]]:
        """Return the files to which nothing leads, and those that only guesses keep, by the explaining guess."""
        unreferenced: list[str] = []
        guessed: dict[Mark, list[str]] = {}
        for mark, files in self.graph.marks.group_files():
            if mark is None:
                unreferenced += files
            elif cause := self.graph.marks.find_cause(files[0], mark):
                guessed.setdefault(cause, []).extend(files)
        return unreferenced, guessed

    def count_referenced(self, unreferenced: Collection[str]) -> int:
        """Return the number of files to which a root leads, given those to which none does.

        Host files do not count: an export is no sign that the agent has the right database.
        """
        others = [root for root in self.graph.roots if not root.host_file]
        if len(others) == len(self.graph.roots):
            return self.scan.file_count - len(unreferenced)
        groups = self.graph.mark(others).group_files()
        return self.scan.file_count - sum(len(files) for mark, files in groups if mark is None)

    def list_roots(self, objects: Iterable[StoredObject]) -> list[Source]:
        """Return the fields of some of the objects."""
        return [root for stored_object in objects for root in self.fields.get(key_of(stored_object), ())]

    def mark(self, objects: Iterable[StoredObject], *, with_free_text: bool = True) -> Marks:
        """Mark from some of the objects alone."""
        roots = self.list_roots(objects)
        return self.graph.mark(one for one in roots if with_free_text or not is_free_text(self.graph.roots[one].field))
