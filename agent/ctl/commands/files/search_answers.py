"""The answers to a search or a removal: their details for --json, and the sum of several."""

from collections.abc import Mapping, Sequence
from typing import Any

from agent.ctl.client.api import ApiResponse, decode
from agent.files.wire import RemovalMeta, StoredFile

RemovalReply = ApiResponse[list[StoredFile], RemovalMeta]


class RemovalAnswer:
    """The files of a removal or of its dry run. They are decoded once, because a store can have very many."""

    def __init__(self, raw_files: list[Any], raw_meta: Mapping[str, Any]) -> None:
        self._raw_files = raw_files
        self._raw_meta = raw_meta
        self.files = decode(raw_files, list[StoredFile])
        self.meta = decode(raw_meta, RemovalMeta)

    @classmethod
    def of(cls, reply: RemovalReply) -> RemovalAnswer:
        """Return the answer to a single request."""
        return cls(reply.raw_data, reply.raw_meta)

    def as_json(self) -> dict[str, object]:
        """Return the fields that a plan and a result share."""
        return {
            "removed": self._raw_files,
            "kept": self._raw_meta["kept"],
            **select_details(self._raw_meta, "dangling", "rollbacks", "unwritable", "access", "above_watermark"),
        }


def select_details(raw_meta: Mapping[str, object], *names: str) -> dict[str, object]:
    """Return these fields and what the search could not know, unless empty."""
    names = (*names, "unmanaged", "caveats", "unread", "blockers", "unasked")
    return {name: raw_meta[name] for name in names if raw_meta.get(name)}


def merge_parts(parts: Sequence[RemovalReply], dry_run: RemovalReply) -> RemovalAnswer:
    """Add up the answers to the parts of a plan. They stay undecoded meanwhile, so that --json keeps unknown fields."""
    # A part reports only its own files. The dry run knows why the others are kept.
    searches = [*parts, dry_run]
    # Files that another cleanup has removed meanwhile are not kept, although the agent lists them there.
    gone_total = _add_up(parts, "gone_total")
    kept = {
        "kept": [file for file in _concatenate(searches, "kept") if not file.get("gone")],
        "kept_total": _add_up(searches, "kept_total") - gone_total,
        "gone_total": gone_total,
        "private_total": _add_up(searches, "private_total"),
        "kept_groups": _concatenate([dry_run], "kept_groups"),
        "directories": _concatenate([dry_run], "directories"),
        "unwritable": _concatenate([dry_run], "unwritable"),
        "access": _concatenate([dry_run], "access"),
    }
    if "unmanaged" in dry_run.raw_meta:
        kept["unmanaged"] = dry_run.raw_meta["unmanaged"]
    if kept["access"]:  # The command covers directories for which a part would advise their own.
        kept |= {"skipped": dry_run.raw_meta["skipped"]} | select_details(
            dry_run.raw_meta, "overruled", "overruled_total"
        )
    return _merge_removed(parts, parts[0].raw_meta | kept)


def merge_replanned(parts: Sequence[RemovalReply]) -> RemovalAnswer:
    """Add up the removed files. The last answer is about the whole store, so it alone says which files are kept."""
    return _merge_removed(parts, parts[-1].raw_meta)


def _merge_removed(parts: Sequence[RemovalReply], raw_meta: dict[str, Any]) -> RemovalAnswer:
    removed = {
        "files": _add_up(parts, "files"),
        "bytes": _add_up(parts, "bytes"),
        "dangling": _concatenate(parts, "dangling"),
        "rollbacks": _concatenate(parts, "rollbacks"),
        "above_watermark": any(part.raw_meta.get("above_watermark") for part in parts),
    }
    return RemovalAnswer([file for part in parts for file in part.raw_data], raw_meta | removed)


def _add_up(replies: Sequence[RemovalReply], field: str) -> int:
    return sum(reply.raw_meta.get(field, 0) for reply in replies)


def _concatenate(replies: Sequence[RemovalReply], field: str) -> list[Any]:
    return [item for reply in replies for item in reply.raw_meta.get(field, ())]
