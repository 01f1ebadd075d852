"""The totals of all searches for unused files, and the counts of the last one."""

from array import array
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import compress, count

from agent.base.errors import Unavailable
from agent.base.text.advice import Text
from agent.files.blockers import Blocker
from agent.files.file_store import StoreUnusable
from agent.files.unused.search_result import SearchResult, UnusedFile
from agent.files.wire import KeptFile


class CountedFiles:
    """The number and the bytes of some files. It keeps only a hash of each name, because they can be very many."""

    def __init__(self, files: Iterable[UnusedFile] = ()) -> None:
        self._hashes = array("q")
        self._sizes = array("q")
        for file in files:
            self._hashes.append(hash(file.stat.filename))
            self._sizes.append(file.stored_file.size)
        self.files = len(self._hashes)
        self.bytes = sum(self._sizes)

    def subtract(self, removed: Iterable[UnusedFile]) -> int:
        """Stop counting those of the files that are counted. Returns their number."""
        gone = {hash(file.stat.filename) for file in removed}
        places = list(compress(count(), map(gone.__contains__, self._hashes)))
        for place in places:
            self._hashes[place] = 0
            self.bytes -= self._sizes[place]
        self.files -= len(places)
        return len(places)


@dataclass(slots=True)
class SearchTotals:
    """Counters of all searches, and the numbers of the last one, for the metrics and the doctor."""

    succeeded: int = 0
    failed: int = 0
    seconds: float = 0.0
    last_success: float | None = None
    """When the last successful search ended, on the monotonic clock."""
    failure: Text | None = None
    """Why the last search failed, or None."""
    failure_code: str = ""
    """The code of that error."""
    is_store_unusable: bool = False
    """That error was about the store's own directory."""
    scanned: int = 0
    referenced: int = 0
    unused: CountedFiles = field(default_factory=CountedFiles)
    """The files that a cleanup would take."""
    unmanaged: CountedFiles = field(default_factory=CountedFiles)
    """The site's files that would go if they were named."""
    kept: int = 0
    skipped: Sequence[KeptFile] = ()
    menu_blockers: Sequence[Blocker] = ()
    menu_stamp: Hashable = None
    keep: tuple[str, ...] = ()
    unmatched_keep: Sequence[str] = ()
    unsearched: tuple[str, ...] = ()
    unmatched_unsearched: Sequence[str] = ()

    def add_failure(self, error: Unavailable) -> None:
        """Count a failed search."""
        self.failed += 1
        self.failure = error.message
        self.failure_code = error.code
        self.is_store_unusable = isinstance(error, StoreUnusable)

    def add(self, search: SearchResult) -> None:
        """Count a successful search."""
        self.succeeded += 1
        self.seconds += search.duration
        self.failure = None
        self.is_store_unusable = False
        self.skipped = search.skipped
        self.menu_blockers = search.references.menu_blockers
        self.menu_stamp = search.references.menu_stamp
        self.keep = search.keep
        self.unmatched_keep = search.unmatched_keep
        self.unsearched = search.unsearched
        self.unmatched_unsearched = search.references.graph.unmatched_unsearched
        if search.is_partial:
            return
        self.last_success = search.started + search.duration
        self.scanned = search.scanned
        self.referenced = search.referenced
        self.kept = len(search.kept)
        self.unused = CountedFiles(file for file in search.unused if file.stat.filename not in search.unmanaged)
        self.unmanaged = CountedFiles(file for file in search.unused if file.stat.filename in search.unmanaged)

    def subtract(self, removed: Sequence[UnusedFile]) -> None:
        """Stop counting the files that have gone to the trash."""
        self.scanned -= self.unused.subtract(removed) + self.unmanaged.subtract(removed)
