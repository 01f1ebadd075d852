"""Names of files of the store as people type them: with `./`, or with the path of the store."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePosixPath

from agent.base.disks.disks import Disks
from agent.files.paths import escape_non_utf8, unescape_non_utf8


def store_paths(root: Path) -> tuple[str, ...]:
    """Return the absolute paths of the store: as it is configured, and without links. Blocks."""
    return tuple(dict.fromkeys((str(root), os.path.realpath(root))))


def names_in_store(typed: Iterable[str], root: Path) -> list[str]:
    """Return the names relative to the store. A path outside of it stays as it is. Blocks."""
    roots = store_paths(root)
    return [_name_in_store(name, roots) for name in typed]


async def resolve_typed_names(disks: Disks, typed: Iterable[str], root: Path) -> list[str]:
    """Call `names_in_store` in a thread of the store. Raises DiskHangs."""
    return await disks.store.attempt(f"use the file store {root}", lambda: names_in_store(typed, root))


async def resolve_typed_directory(disks: Disks, typed: str, root: Path) -> str:
    """Return a name relative to the store, which is empty for the store itself. Raises DiskHangs."""

    def resolve() -> str:
        roots = store_paths(root)
        return "" if str(PurePosixPath(typed)) in (".", *roots) else _name_in_store(typed, roots)

    return await disks.store.attempt(f"use the file store {root}", resolve)


def _name_in_store(name: str, roots: Sequence[str]) -> str:
    path = PurePosixPath(name)
    if path.is_absolute() and "\0" not in name:
        parent = escape_non_utf8(os.path.realpath(unescape_non_utf8(str(path.parent))))
        resolved = PurePosixPath(parent, path.name)  # The file itself may be a link.
        forms = (resolved,) if ".." in path.parts else (path, resolved)
        path = next((form.relative_to(root) for form in forms for root in roots if form.is_relative_to(root)), path)
    return name if path.is_absolute() or not path.parts else str(path)
