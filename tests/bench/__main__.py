"""`make bench`: runs the benchmarks of this checkout and of the last release in turn, and compares their figures."""

import argparse
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.bench.figures import compare, find_missing_figures, read_figures
from tests.bench.sizes import TINY_VARIABLE
from tests.support.booted.packages import previous_commit, previous_tree, share_libraries
from tests.support.heads.layers import CHECKOUT


class BenchFailed(Exception):
    """A benchmark has found a wrong answer, has crashed, or lacks a figure."""


def find_benches(tree: Path) -> dict[str, str]:
    """Return the module of each benchmark of a source tree, by its name."""
    files = sorted(tree.glob("tests/bench/bench_*.py"))
    return {file.stem.removeprefix("bench_"): f"tests.bench.{file.stem}" for file in files}


def run_bench(tree: Path, name: str, words: Sequence[str] = (), *, is_tiny: bool = False) -> dict[str, float]:
    """Run a benchmark of a tree, show its output, and return its figures. Raises BenchFailed."""
    argv = [sys.executable, "-u", "-m", find_benches(tree)[name], *words]
    environment = {
        **os.environ,
        "PYTHONPATH": str(tree),
        "MAKEFLAGS": "",
        "PYTHONOPTIMIZE": "",  # The benchmarks check their answers with assert.
        TINY_VARIABLE: "1" if is_tiny else "",
    }
    output = ""
    with subprocess.Popen(argv, cwd=tree, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stdout or ():
                print(line, end="", flush=True)
                output += line
        except KeyboardInterrupt:
            raise  # The benchmark has got the signal too, and is cleaning up.
        except BaseException:
            process.send_signal(signal.SIGINT)  # Otherwise a test's timeout would wait for it.
            raise
    if process.returncode:
        raise BenchFailed(f"exit status {process.returncode}")
    if missing := find_missing_figures(name, output):
        raise BenchFailed(f"no figure for {'; '.join(missing)}")
    return read_figures(name, output)


def main() -> int:
    """Run the benchmarks. The status is 1 if one has failed. A worse figure is only marked: it may be noise."""
    benches = find_benches(CHECKOUT)
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=__doc__)
    parser.add_argument("names", metavar="BENCH", nargs="*", help=f"default: all of {', '.join(benches)}")
    parser.add_argument("--against", metavar="COMMIT", default=previous_commit(), help="none for no comparison")
    parser.add_argument("--arguments", type=shlex.split, default=[], help="for each benchmark")
    options = parser.parse_args()
    if unknown := [name for name in options.names if name not in benches]:
        parser.error(f"there is no benchmark {unknown[0]}. There are: {', '.join(benches)}")
    release = options.against[:8]
    figures: dict[str, dict[str, float]] = {"now": {}, release: {}}
    failed = []
    with tempfile.TemporaryDirectory(prefix="release-") as directory:
        trees = {"now": CHECKOUT}
        if release != "none":
            trees[release] = previous_tree(Path(directory), options.against)
            share_libraries(trees[release])
        for name in options.names or benches:
            for title, tree in trees.items():
                if name in find_benches(tree):
                    print(f"\n== {name}, {title}", flush=True)
                    try:
                        figures[title] |= run_bench(tree, name, options.arguments)
                    except BenchFailed as err:
                        failed.append(f"{name} ({title}): {err}")
    print("", *compare(figures[release], figures["now"], release), sep="\n")
    for failure in failed:
        print(f"Failed: {failure}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
