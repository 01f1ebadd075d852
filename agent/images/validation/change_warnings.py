"""Words the warnings about a change of an object: what it breaks, and which values look like mistakes. Pure.

Every way to write an object takes its warnings from here.
"""

import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote

from agent.base.checksums import parse_checksum
from agent.base.text.formatting import join_some
from agent.base.text.forms import normalize_uid
from agent.files.objects.filename_fields import iter_filename_fields
from agent.files.objects.links import NOUNS, Link, Target, has_file, iter_links, label, targets_of
from agent.files.upload_names import contradicts_name
from agent.files.wire import FileReferrer, MissingFile, RollbackNeed
from agent.images.references.links import parent_of
from agent.images.validation.cmdlines import split_cmdline
from agent.images.validation.file_fields import FILE_FIELDS
from agent.records.record import Kind, Record

_MAX_NAMED = 20
"""The most boot configurations that one warning names."""
_WORD_FIELDS = ("cmdline", "urls", "mirrors")
"""The fields that a program splits into words, so that a stray character becomes a part of one."""
_STRAY = re.compile("[\0-\x08\n-\x1f\x7f-\xa0\xad\u2000-\u201f\u2028-\u202f\u2212\ufeff]")
"""Control characters, and the spaces, dashes and quotes of a word processor."""
_EXPANDED_BY_SHELL = re.compile(r"(?<!\S)(?:\S+[=:]url|root=(?:live:)?|\S*\b(?:https?|tftp)://(?:server)?/\S*)(?!\S)")
"""A shell makes `url` of `${image-url}`, `server` of `${next-server}`, and nothing of any other variable."""
_MISSPELLED = (
    (re.compile(r"(?i)(?:\$[{(]?|\{)image[-_.]?ur[il]\b(?!:)[})]?|\$\{image\}"), "${image-url}"),
    (re.compile(r"(?i)(?:\$[{(]?|\{)next[-_.]?server\b(?!:)[})]?"), "${next-server}"),
)
"""Patterns that match misspellings of an iPXE variable, each with the correct spelling, which it matches too."""
_CONTROL_NAMES = {"\r": "carriage return", "\n": "line feed"}


class RelatedObjects:
    """The objects after a change: at least those that a changed one names, and those that it may break.

    `boot_url` is that of the boot directory, if this head has one.
    """

    def __init__(self, records: Iterable[Record], boot_url: str | None = None) -> None:
        self.boot_url = boot_url
        records = list(records)
        self._targets = {target for record in records for target in targets_of(record)}
        self.bootconfigs = [record for record in records if record.kind is Kind.BOOTCONFIG]
        self._links: dict[Target, list[Link]] = defaultdict(list)
        for link in iter_links(self.bootconfigs):
            self._links[link.target].append(link)

    def has(self, kind: str, key: str) -> bool:
        """Return whether an object has this uid or name."""
        return (kind, key) in self._targets or (kind, normalize_uid(key)) in self._targets

    def links_to(self, record: Record) -> list[Link]:
        """Return the links of boot configurations to an object."""
        return [link for target in targets_of(record) for link in self._links.get(target, ())]


def warn_about_change(before: Record | None, after: Record | None, related: RelatedObjects) -> list[str]:
    """Return the warnings about an object that is added, changed or deleted. For its files, see `new_files`."""
    warnings: list[str] = []
    if after is not None:
        old = before.body if before else {}
        changed = {field: value for field, value in after.body.items() if value != old.get(field)}
        warnings += _warn_about_links(after, changed, related)
        warnings += _warn_about_values(changed)
        if related.boot_url and (words := split_cmdline(str(changed.get("cmdline") or "")).left_out):
            warnings.append(f"its boot script leaves out {words[0][:100]}, because nodes get no file with that name.")
    if before is None:
        return warnings
    if before.kind is Kind.BOOTCONFIG:
        warnings += _warn_about_url(before, after, related)
    else:
        warnings += _warn_about_users(before, after, related.links_to(before))
    if after is not None:
        warnings += _warn_about_losses(before, after, related)
        warnings += _warn_about_checksums(before, after)
    return warnings


def may_affect_users(before: Record, after: Record | None) -> bool:
    """Return whether a change of an image or a repository can cause a warning about a boot configuration."""
    if after is None or after.name != before.name or has_file(after.body) != has_file(before.body):
        return True
    return any(_filename(before, field) != _filename(after, field) for field in FILE_FIELDS)


def new_files(before: Record | None, after: Record, root: Path) -> list[FileReferrer]:
    """Return the fields in which a change names another file, or another size."""
    old_records = [before] if before else []
    old = {(use.filename, use.size) for use in iter_filename_fields(old_records, root)}
    return [use for use in iter_filename_fields([after], root) if (use.filename, use.size) not in old]


def warn_about_file(file: MissingFile) -> str:
    """Return the warning about one of the `new_files` that is not usable."""
    return f"{file.filename} {file.problem}."


def warn_about_rollback(image: Record, need: RollbackNeed) -> str:
    """Return the warning about a deleted image that a rollback needs."""
    return f"a {need.describe_rollback()} needs the image {label(image)}, and fails now."


def _warn_about_links(after: Record, changed: dict[str, Any], related: RelatedObjects) -> Iterator[str]:
    for link in iter_links([after]):
        kind, key = link.target
        if not related.has(kind, key):
            yield f"its {link.field} names {NOUNS[kind]} {key[:255]}, which is not in the agent's records."
    if "parent" not in changed:
        return
    parent = parent_of(after)
    if parent and "://" not in parent and not related.has(Kind.IMAGE, parent):
        yield f"its parent {parent[:255]!r} is not an image in the agent's records, so it keeps none from a prune."


def _warn_about_values(changed: dict[str, Any]) -> Iterator[str]:
    for field, value in changed.items():
        entries = value if isinstance(value, list) else [value]
        text = "".join(map(str, entries))
        if field in _WORD_FIELDS:
            yield from _warn_about_stray_character(field, text)
        if field == "cmdline":
            yield from _warn_about_variables(text)
        if field in FILE_FIELDS and isinstance(value, dict):
            yield from _warn_about_given_checksum(field, value)


def _warn_about_stray_character(field: str, text: str) -> Iterator[str]:
    if found := _STRAY.search(text):
        character = found[0]
        name = _CONTROL_NAMES.get(character) or unicodedata.name(character, "control character").lower()
        yield f"its {field} has a {name} (U+{ord(character):04X}), which is kept. Set it again without that."


def _warn_about_given_checksum(field: str, reference: dict[str, Any]) -> Iterator[str]:
    chksum = reference.get("chksum")
    checksum = parse_checksum(chksum)
    if chksum and checksum is None:
        yield f"the chksum of its {field} is not one SHA-256 or SHA-1, so the file is never compared with it."
    elif checksum and contradicts_name(str(reference.get("filename")), checksum):
        yield f"the chksum of its {field} is not the one in the name of that uploaded file."


def _warn_about_variables(cmdline: str) -> Iterator[str]:
    if found := _EXPANDED_BY_SHELL.search(cmdline):
        yield (
            f"its cmdline has {found[0][:100]}. The shell may have replaced a variable of iPXE, such as "
            "${image-url}, because it was in double quotes. Set the cmdline again, in single quotes."
        )
    for pattern, variable in _MISSPELLED:
        if wrong := next((spelling for spelling in pattern.findall(cmdline) if spelling != variable), None):
            yield f"its cmdline has {wrong}, which iPXE does not fill in. Write {variable}, in single quotes."


def _warn_about_url(before: Record, after: Record | None, related: RelatedObjects) -> Iterator[str]:
    """Warn if nodes no longer find a script under the former name."""
    if related.boot_url is None or not _filename(before, "kernel"):
        return
    # Only a boot configuration with a kernel has a script.
    successors = [record for record in (after, *related.bootconfigs) if record and _filename(record, "kernel")]
    if any(successor.name == before.name for successor in successors):
        return
    old_url = script_url(related.boot_url, label(before))
    warning = f"nodes that ask for {old_url} get nothing any more. Change that URL in the DHCP server's configuration."
    if after and after in successors:
        warning += f" The new URL is {script_url(related.boot_url, label(after))}."
    yield warning


def script_url(boot_url: str, name: str) -> str:
    """Return where nodes find the script of a boot configuration."""
    return f"{boot_url}/{quote(name, safe='')}/boot.ipxe"


def _warn_about_users(before: Record, after: Record | None, links: Sequence[Link]) -> list[str]:
    """Return warnings about the boot configurations that use an image or a repository. `after` is None if deleted."""
    if not links:
        return []
    what = f"{NOUNS[before.kind]} {label(before)}"
    kept = " Its file stays in the store until then." if has_file(before.body) else ""
    if after is None:
        return [f"{what} is deleted, but {_describe_users(links)}. Change or delete that too.{kept}"]
    warnings = []
    broken = [link for link in links if link.target not in targets_of(after)]
    if broken:
        users = _describe_users(broken)
        warnings.append(f"{what} is now called {label(after)}, but {users} by the old name. Change that too.")
    if has_file(before.body) and not has_file(after.body):
        warnings.append(f"{what} has no file any more, but {_describe_users(links)}. Give it a file again.{kept}")
    return warnings


def _warn_about_losses(before: Record, after: Record, related: RelatedObjects) -> Iterator[str]:
    """Warn about the files that a change takes from an object."""
    for field in FILE_FIELDS:
        old = _filename(before, field)
        new = _filename(after, field)
        if before.kind is Kind.BOOTCONFIG:
            if old and not new:
                yield f"boot configuration {label(after)} has no {field} any more."
        elif old and new and old != new:
            users = [label(record) for record in related.bootconfigs if old in str(record.body.get("cmdline", ""))]
            for user in users[:_MAX_NAMED]:
                yield f"the cmdline of boot configuration {user} still names the old file {old}. Change that too."


def _warn_about_checksums(before: Record, after: Record) -> Iterator[str]:
    for field in FILE_FIELDS:
        filename = _filename(before, field)
        if not filename or filename != _filename(after, field):
            continue
        old = parse_checksum(before.body[field].get("chksum"))
        new = parse_checksum(after.body[field].get("chksum"))
        if old and not new:
            yield f"{filename} has no checksum any more, so corruption cannot be detected. It had {old}."
        elif old and new and old.algorithm == new.algorithm and old != new:
            yield f"{filename} has a new checksum. It had {old}, and copies with that one now count as damaged."


def _filename(record: Record, field: str) -> str | None:
    reference = record.body.get(field)
    if not isinstance(reference, dict):
        return None
    return reference.get("filename")


def _describe_users(links: Sequence[Link]) -> str:
    names = sorted({label(link.bootconfig) for link in links})
    if len(names) == 1:
        return f"boot configuration {names[0]} still boots it"
    return f"boot configurations {join_some(names, _MAX_NAMED)} still boot it"
