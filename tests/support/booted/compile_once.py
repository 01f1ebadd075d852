"""PYTHON compile_once.py ROOT DIRECTORY: as packaging/install compiles DIRECTORY, but each distinct file only once.

The tests install or package nearly the same 2,000 modules many times. The builds of the rpm and of a release, and the
test of reproducible builds, do not use this.
"""

import hashlib
import os
import py_compile
import shutil
import sys
from importlib.util import cache_from_source
from pathlib import Path

CACHE = Path(__file__).parents[3] / "build/compiled"


def compile_once(source: Path, name: str) -> None:
    """`name` is the path of the source on a head."""
    kept = CACHE / hashlib.sha256(f"{sys.version}\0{name}\0".encode() + source.read_bytes()).hexdigest()
    if not kept.exists():  # py_compile renames the finished file, so several builds can run at once.
        mode = py_compile.PycInvalidationMode.UNCHECKED_HASH
        py_compile.compile(str(source), str(kept), name, doraise=True, invalidation_mode=mode)
    target = cache_from_source(source)
    os.makedirs(os.path.dirname(target), exist_ok=True)
    shutil.copyfile(kept, target)


if __name__ == "__main__":
    root, directory = sys.argv[1:]
    for source in Path(directory).rglob("*.py"):
        compile_once(source, os.path.join("/", os.path.relpath(source, root or "/")))
