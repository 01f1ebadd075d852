"""Keeps the words of the objects' fields from one search to the next. Pure."""

from collections.abc import Iterable

from agent.files.references.words.scanner import scan_field
from agent.files.references.words.word import Scan


class FieldScans:
    """What the text of each field has given. All searches and walks share it, also from several threads.

    Its size follows that of the objects. A cache of a fixed size has no hit in a pass over more fields than it holds.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[str, bool, bool], Scan] = {}

    def scan(self, text: str, *, is_file: bool, is_free_text: bool) -> Scan:
        """Return what `scan_field` does."""
        key = (text, is_file, is_free_text)
        scan = self._known.get(key)
        if scan is None:
            scan = scan_field(text, is_file=is_file, is_free_text=is_free_text)
            self._known[key] = scan
        return scan

    def retain(self, scans: Iterable[Scan]) -> None:
        """Forget all but these results of `scan`."""
        kept = set(map(id, scans))
        self._known = {key: scan for key, scan in self._known.copy().items() if id(scan) in kept}
