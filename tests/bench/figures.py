"""The figures in the output of the benchmarks, and their comparison with those of a release.

A release runs its own benchmarks, because only those fit its code. So one pattern must read both outputs.
"""

import re
from collections.abc import Iterator, Mapping

WORSE = 1.2
"""A figure is marked from so many times that of the release."""
FIGURES = {
    "backlog": {
        "{}, s": r"^(quiet|busy): (#) s",
        "{}: seconds of a core": r"^(quiet|busy): .* (#) s of a core",
        "time, ratio": r"^ratio (#)",
    },
    "bodies": {"{}, s": r"^(.*): (#) s of CPU time", "{}, MiB": r"^(.*): # s of CPU time, (#) MiB more"},
    "boot": {"{}: until in force, s": r"^(\d+ boot configurations): median (#)"},
    "cluster": {"{}": r"^(\d+ heads: .*?)(?: \([\d.]+ MiB\))?: (?:median|p50) (-?#)(?:%| MiB| s)"},
    "copy": {
        "time, ratio": r"^ratio (#)",
        "{}: seconds of a core": r"^(source|target): (#) s",
        "{}: more memory, MiB": r"^(source|target): .* (#) MiB",
    },
    "ctl": {"{}, ratio": r"^(cw-headctl .*), ms: .* ratio (#)"},
    "failed_units": {"{}, ratio": r"^(.*): baseline .* ratio (#)"},
    "footprint": {"{}, ratio": r"^([^,\n]*), \w+: baseline .* ratio (#)", "idle, % of a core": r"^idle CPU .*?: (#)%"},
    "memory": {"{}, MiB": r"^(\w[^,\n]*).*: (#) MiB$", "{}, % of a core": r"^(.*), at (#)% of a core"},
    "objects": {"{}, s": r"^(\d+ images, [^:\n]*): (#) s"},
    "search": {
        "{}: first, s": r"^(\S+ x#): .* first (#) s",
        "{}: later, s": r"^(\S+ x#): .* later (#) s",
        "{}: later, ratio": r"^(\S+ x#): .* ratio (#)",
        "{}: peak, MiB": r"^(\S+ x#): .* peak (#) MiB",
        "{}: stall, s": r"^(\S+ x#): .* stall (#) s",
    },
    "services": {"a request, ratio": r"bare aiohttp .*? ratio (#)"},
    "software": {
        "first search, s": r" first (#) s",
        "later search, s": r" later (#) s",
        "search with the disk usage, s": r" usage (#) s",
        "peak, MiB": r" peak (#) MiB",
        "idle, s per hour": r" (#) s per hour",
    },
}
"""For each benchmark, the names and patterns of its figures. Less is better.

`#` stands for a number. The last group is the figure, and the groups before it complete the name.
"""


def read_figures(bench: str, output: str) -> dict[str, float]:
    """Return the figures in the output of a benchmark, by name."""
    return {
        f"{bench}: {name.format(*found.groups())}": float(found.groups()[-1])
        for name, pattern in FIGURES[bench].items()
        for found in _find(pattern, output)
    }


def find_missing_figures(bench: str, output: str) -> list[str]:
    """Return the names of the figures that a benchmark must print, and has not."""
    return [name.format("*") for name, pattern in FIGURES[bench].items() if not _find(pattern, output)]


def _find(pattern: str, output: str) -> list[re.Match[str]]:
    return list(re.finditer(pattern.replace("#", r"\d+(?:\.\d+)?"), output, re.MULTILINE))


def compare(release: Mapping[str, float], now: Mapping[str, float], title: str) -> Iterator[str]:
    """Yield the lines of a table. It marks each figure that is worse by a fifth, or that only the release has."""
    width = max(map(len, [*now, *release]), default=0)
    yield f"{'':{width}}  {title:>9}  {'now':>9}"
    for name in {**now, **release}:
        old, new = release.get(name), now.get(name)
        cells = ("-" if value is None else f"{value:g}" for value in (old, new))
        yield "  ".join([f"{name:{width}}", *(f"{cell:>9}" for cell in cells), _mark(old, new)]).rstrip()


def _mark(old: float | None, new: float | None) -> str:
    if new is None:
        return "NOT MEASURED"
    return "WORSE" if old is not None and new > old and new >= round(old * WORSE, 9) else ""
