"""What an operation on the trash did with each file."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from agent.files.file_entries import Obstacle, TrashedFile
from agent.files.paths import escape_non_utf8
from agent.files.wire import KeptFile

Results = tuple[list[TrashedFile], list[KeptFile]]
"""The files for which an operation succeeded, and the others, each with the reason."""
Outcomes = dict[TrashedFile, Obstacle | None]
"""None for each file for which an operation succeeded, and the reason for the others."""


@dataclass(slots=True)
class FileTotals:
    """A number of files, and their bytes."""

    files: int = 0
    bytes: int = 0

    def add(self, sizes: Iterable[int]) -> None:
        """Count more files."""
        for size in sizes:
            self.files += 1
            self.bytes += size


def to_results(outcomes: Outcomes) -> Results:
    """Divide the files into those that are done and those that are kept."""
    done: list[TrashedFile] = []
    kept: list[KeptFile] = []
    for file, obstacle in outcomes.items():
        if obstacle is None:
            done.append(file)
        else:
            kept.append(KeptFile.of(escape_non_utf8(file.filename), obstacle.text, failed=obstacle.is_error))
    return done, kept


def count_freed(deleted: Sequence[TrashedFile], names: Mapping[int, int]) -> list[TrashedFile]:
    """Give the size 0 to each file of which a hard link stays. `names` is their former number by inode."""
    gone = Counter(file.inode for file in deleted)
    return [file if gone[file.inode] == names[file.inode] else replace(file, size=0) for file in deleted]
