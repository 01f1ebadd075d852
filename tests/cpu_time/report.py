"""The table of CPU times with which `.ci/run` ends."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

DEAREST = 20


def sum_by_file(phase: Path) -> Counter[str]:
    """Add up the lines that the plugin has written."""
    files = Counter[str]()
    for line in phase.read_text().splitlines():
        seconds, test = line.split("\t", 1)
        files[test.partition("::")[0]] += float(seconds)
    return files


def report(directory: Path, total: float) -> Iterator[str]:
    """Yield the dearest files of each phase, and then the phases. `total` includes what ran outside the tests."""
    phases = {path.stem: sum_by_file(path) for path in sorted(directory.glob("*.tsv"))}
    for phase, files in phases.items():
        yield f"\nCPU seconds of the dearest files: {phase}"
        yield from (f"{seconds:7.0f}  {name}" for name, seconds in files.most_common(DEAREST))
    yield "\nCPU seconds of each phase"
    yield from (f"{files.total():7.0f}  {phase}" for phase, files in phases.items())
    yield f"{total - sum(files.total() for files in phases.values()):7.0f}  setup, linters and pytest itself"
    yield f"{total:7.0f}  total"
