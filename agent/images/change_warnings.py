"""Says what the change of an object breaks. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from agent.files.file_referrers import FileReferrer, iter_filename_fields
from agent.records.file_references import has_file
from agent.records.object_links import NOUNS, Link, iter_links, label, targets_of
from agent.records.record import Record

_MAX_NAMED = 20
"""The most boot configurations that one warning names."""


def warn_about_users(before: Record, after: Record | None, bootconfigs: Sequence[Record]) -> list[str]:
    """Return warnings about the boot configurations that use an image or a repository. `after` is None if deleted."""
    links = [link for link in iter_links(bootconfigs) if link.target in targets_of(before)]
    broken = [link for link in links if after is None or link.target not in targets_of(after)]
    what = f"{NOUNS[before.kind]} {label(before)}"
    kept = " Its file stays in the store until then." if has_file(before.body) else ""
    if after is None:
        return [f"{what} is deleted, but {_users(links)}. Change or delete that too.{kept}"] if links else []
    warnings = []
    if broken:
        warnings.append(f"{what} is now called {label(after)}, but {_users(broken)} by the old name. Change that too.")
    if links and has_file(before.body) and not has_file(after.body):
        warnings.append(f"{what} has no file any more, but {_users(links)}. Give it a file again.{kept}")
    return warnings


def warn_about_bootconfig(before: Record | None, after: Record, missing: Sequence[Link]) -> list[str]:
    """Return warnings about a new or changed boot configuration. `missing` are its links that lead nowhere."""
    warnings = [
        f"its {link.field} names {NOUNS[link.target[0]]} {link.target[1]}, which is not in the agent's records."
        for link in missing
    ]
    if before is not None:
        lost = [field for field in ("kernel", "initramfs") if before.body.get(field) and not after.body.get(field)]
        warnings += [f"boot configuration {label(after)} has no {field} any more." for field in lost]
    return warnings


def new_files(before: Record, after: Record, root: Path) -> list[FileReferrer]:
    """Return the fields in which a change names another file, or another size."""
    old = {(use.filename, use.size) for use in iter_filename_fields([before], root)}
    return [use for use in iter_filename_fields([after], root) if (use.filename, use.size) not in old]


def _users(links: Sequence[Link]) -> str:
    names = sorted({label(link.bootconfig) for link in links})
    if len(names) == 1:
        return f"boot configuration {names[0]} still boots it"
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return f"boot configurations {', '.join(names[:_MAX_NAMED])}{more} still boot it"
