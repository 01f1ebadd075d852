"""The line of a successful request to change something. It names objects and fields, and never a value.

The line says that something was done only if the handler has done it: see `RequestContext.record_outcome`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from agent.log.sentence import Wording


class Change(NamedTuple):
    """What a route does, as templates."""

    verb: str
    past_tense: str
    target: str
    remainder: str = "skipped"
    """The words after the number of targets that stayed as they were. Some of them may no longer exist."""


_UNITS = "<{unit:unit}|services>"
_FILES = "<{files:if}{files:#file}|{filename}|files>"
_HEAD = "<{forwarded_to:if}a head|{head_uid:uid}>"
"""In a forwarded request, `head_uid` is the head that was asked."""
_DOWN_HEADS = "<{forwarded_to:if}heads that are down|{head_uid:uid}|the heads that are down>"
_CHANGES = {
    "POST /database/backups": Change("make", "made", "a backup"),
    "DELETE /database/backups/{name}": Change("delete", "deleted", "<the backup {backup}|a backup>"),
    "POST /database/clean": Change("clean", "cleaned", "the database"),
    "POST /database/leave": Change("make", "made", "the head leave its cluster"),
    "POST /database/load": Change("load", "loaded", "records"),
    "POST /database/migrate": Change("form", "formed", "a cluster"),
    "POST /database/recover": Change("recover", "recovered", "the database"),
    "POST /database/restore": Change("restore", "restored", "the database< from {backup}>"),
    "PUT /database/restore/{name}": Change("restore", "restored", "the database< from {backup}>"),
    "PUT /head/doctor/ignored/{id}": Change("ignore", "ignored", "a finding< [{finding}]>"),
    "DELETE /head/doctor/ignored/{id}": Change("stop", "stopped", "ignoring a finding< [{finding}]>"),
    "POST /head/files/accept-empty": Change(
        "accept", "accepted", "that the platform has no file of <the kind {object}|one kind>"
    ),
    "POST /head/files/empty-trash": Change("delete", "deleted", f"{_FILES} from the trash"),
    "DELETE /head/files/trash": Change("delete", "deleted", f"{_FILES} from the trash"),
    "DELETE /head/files/jobs/{job}": Change("cancel", "cancelled", "a sync or a verification"),
    "POST /head/files/remove": Change("move", "moved", f"{_FILES} to the trash"),
    "DELETE /head/files/unused": Change(
        "move", "moved", "<{files:if}{files:#unused file}|the unused files> to the trash"
    ),
    "POST /head/files/restore": Change(
        "restore", "restored", "<{restored}|{filename}|files> from the trash", "not restored"
    ),
    "POST /head/files/sync": Change("start", "started", "a sync of the files<, to repair {filename}>"),
    "POST /head/files/verify": Change("start", "started", "a verification of the files"),
    "POST /head/join": Change("make", "made", "the head join a cluster"),
    "DELETE /head/join": Change("abort", "aborted", "a join"),
    "POST /head/report": Change("collect", "collected", "the files for a report"),
    # Each action has its own line with the result.
    "POST /head/services": Change("<{action}|change>", "asked to <{action}|change>", _UNITS),
    "POST /head/services/pause": Change("pause", "paused", f"the restarts of {_UNITS}"),
    "POST /head/services/resume": Change("resume", "resumed", f"the restarts of {_UNITS}"),
    "POST /head/token": Change("make", "made", "a token"),
    "DELETE /token/{id}": Change("revoke", "revoked", "<the token {token_id}|a token>"),
    "PATCH /head/{uid}": Change("change", "changed", "the record of {head_uid}"),
    "PUT /head/{uid}": Change("change", "changed", "the record of {head_uid}"),
    "DELETE /head/{uid}": Change("evict", "evicted", "{head_uid:uid}"),
    "PUT /head/{uid}/maintenance": Change("begin", "began", "the maintenance of {head_uid}"),
    "DELETE /head/{uid}/maintenance": Change("end", "ended", "the maintenance of {head_uid}"),
    "POST /heads/ca/rotate": Change("rotate", "rotated", "the head's CA"),
    "POST /heads": Change("register", "registered", _HEAD),
    "POST /heads/join": Change("add", "added", f"{_HEAD} to the cluster"),
    "DELETE /heads/down": Change("evict", "evicted", _DOWN_HEADS),
    "POST /heads/evict": Change("evict", "evicted", _DOWN_HEADS),
    "POST /images/prune": Change("prune", "pruned", "<{images:if}{images:#image}|images>"),
    "POST /images/restore": Change("undo", "undid", "a prune of images", "not restored"),
    "POST /bootconfig/{uid}/rollback": Change(
        "roll back", "rolled back", "the boot configuration <{name}|{object}><: {fields:all}>"
    ),
}


def _object_changes(kind: str, noun: str, *file_fields: str) -> dict[str, Change]:
    named = f"the {noun}< {{name}}| {{object}}>"
    creation = Change("create", "created", named)
    update = Change("change", "changed", f"{named}<: {{fields:all}}>")
    one = f"/{kind}/{{uid}}"
    return {
        f"POST /{kind}s": creation,
        f"POST /{kind}s/upload": creation,
        f"PATCH {one}": update,
        f"PATCH {one}/upload": update,
        f"PUT {one}": update,
        f"DELETE {one}": Change("delete", "deleted", named),
        **{f"PUT {one}/{field}": Change("upload", "uploaded", f"the {field} of {named}") for field in file_fields},
        **{f"DELETE {one}/{field}": Change("remove", "removed", f"the {field} of {named}") for field in file_fields},
    }


CHANGES = {
    **_CHANGES,
    **_object_changes("image", "image", "content"),
    **_object_changes("bootconfig", "boot configuration", "kernel", "initramfs"),
    **_object_changes("repo", "repository", "iso"),
}
"""By method and route."""


def word_change(facts: Mapping[str, Any]) -> Wording | None:
    """Return the wording for the outcome of a request. None for an unknown route."""
    change = CHANGES.get(f"{facts.get('method')} {facts.get('route')}")
    if change is None:
        return None
    if "forwarded_to" in facts and "changed" not in facts:  # Only the journal of that head has the outcome.
        return Wording("Change forwarded", f"{{caller}} asked {{forwarded_to}} to {change.verb} {change.target}")
    remainder = f"<, on {{forwarded_to}}><{{kept:if}}; {{kept}} {change.remainder}>"
    if facts.get("changed"):
        return Wording("Change applied", f"{{caller}} {change.past_tense} {change.target}{remainder}")
    return Wording("Nothing changed", f"{{caller}} asked to {change.verb} {change.target}{remainder}")
