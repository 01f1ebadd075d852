"""`make bench`: runs the benchmarks of this checkout and of the last release in turn, and compares their figures."""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.bench.figures import compare, read_figures
from tests.support.booted.packages import previous_commit, previous_tree, share_libraries
from tests.support.heads.layers import CHECKOUT


def find_benches(tree: Path) -> dict[str, str]:
    """Return the module of each benchmark of a source tree, by its name."""
    files = sorted((tree / "tests/bench").glob("*.py"))
    programs = [file.stem for file in files if file.stem != "__main__" and "\nif __name__ ==" in file.read_text()]
    return {stem.removeprefix("bench_"): f"tests.bench.{stem}" for stem in programs}


def run_bench(tree: Path, name: str, title: str, words: list[str]) -> tuple[dict[str, float], bool]:
    """Run a benchmark of a tree, and show its output. Return its figures, and whether it has succeeded."""
    print(f"\n== {name}, {title}", flush=True)
    argv = [sys.executable, "-u", "-m", find_benches(tree)[name], *words]
    environment, output = {**os.environ, "PYTHONPATH": str(tree), "MAKEFLAGS": ""}, ""
    with subprocess.Popen(argv, cwd=tree, env=environment, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            output += line
    return read_figures(name, output), process.returncode == 0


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
                    found, has_succeeded = run_bench(tree, name, title, options.arguments)
                    figures[title] |= found
                    failed += [] if has_succeeded else [f"{name} ({title})"]
    print("", *compare(figures[release], figures["now"], release), sep="\n")
    if failed:
        print(f"Failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
