"""The sentences of "Change applied", by method and route. They name objects and fields, and never a value."""

from __future__ import annotations

_UNITS = "<{unit:unit}|services>"
_FILES = "<{files:#file}|files>"
_CHANGES = {
    "POST /database/backups": "made a backup",
    "DELETE /database/backups/{name}": "deleted the backup {backup}",
    "POST /database/clean": "cleaned the database",
    "POST /database/leave": "made the head leave its cluster",
    "POST /database/load": "loaded records",
    "POST /database/migrate": "formed a cluster",
    "POST /database/recover": "recovered the database",
    "POST /database/restore": "restored the database< from {backup}>",
    "PUT /database/restore/{name}": "restored the database< from {backup}>",
    "PUT /head/doctor/ignored/{id}": "ignored a finding< [{finding}]>",
    "DELETE /head/doctor/ignored/{id}": "stopped ignoring a finding< [{finding}]>",
    "POST /head/files/accept-empty": "accepted that the platform has no file of the kind {object}",
    "POST /head/files/empty-trash": f"deleted {_FILES} from the trash",
    "DELETE /head/files/trash": f"deleted {_FILES} from the trash",
    "DELETE /head/files/jobs/{job}": "cancelled a sync or a verification",
    "POST /head/files/remove": f"moved {_FILES} to the trash",
    "DELETE /head/files/unused": "moved <{files:#unused file}|the unused files> to the trash",
    "POST /head/files/restore": "restored <{filename}|files> from the trash",
    "POST /head/files/sync": "started a sync of the files<, to repair {filename}>",
    "POST /head/files/verify": "started a verification of the files",
    "POST /head/join": "made the head join a cluster",
    "DELETE /head/join": "aborted the join",
    "POST /head/services": f"asked to <{{action}}|change> {_UNITS}",
    "POST /head/services/pause": f"paused the restarts of {_UNITS}",
    "POST /head/services/resume": f"resumed the restarts of {_UNITS}",
    "POST /head/token": "made a token",
    "DELETE /token/{id}": "revoked the token {token_id}",
    "PATCH /head/{uid}": "changed the record of {head_uid}",
    "PUT /head/{uid}": "changed the record of {head_uid}",
    "DELETE /head/{uid}": "evicted {head_uid:uid}",
    "PUT /head/{uid}/maintenance": "began the maintenance of {head_uid}",
    "DELETE /head/{uid}/maintenance": "ended the maintenance of {head_uid}",
    "POST /heads/ca/rotate": "rotated the head's CA",
    # If these are forwarded, `head_uid` is the head that was asked.
    "POST /heads": "registered <{forwarded_to:if}a head|{head_uid:uid}>",
    "POST /heads/join": "added <{forwarded_to:if}a head|{head_uid:uid}> to the cluster",
    "DELETE /heads/down": "<{forwarded_to:if}evicted the heads that are down|evicted {head_uid:uid}|removed no head>",
    "POST /heads/evict": "<{forwarded_to:if}evicted heads that are down|evicted {head_uid:uid}|removed no head>",
    "POST /images/prune": "pruned <{images:#image}|images>",
    "POST /images/restore": "undid a prune of images",
    "POST /bootconfig/{uid}/rollback": "rolled back the boot configuration <{name}|{object}><: {fields:all}>",
}


def _object_changes(kind: str, noun: str, *file_fields: str) -> dict[str, str]:
    named = f"the {noun}< {{name}}| {{object}}>"
    changed = f"<{{fields:if}}changed|saved> {named}<: {{fields:all}}>"
    one = f"/{kind}/{{uid}}"
    return {
        f"POST /{kind}s": f"created {named}",
        f"POST /{kind}s/upload": f"created {named}",
        f"PATCH {one}": changed,
        f"PATCH {one}/upload": changed,
        f"PUT {one}": changed,
        f"DELETE {one}": f"deleted {named}",
        **{f"PUT {one}/{field}": f"uploaded the {field} of {named}" for field in file_fields},
        **{f"DELETE {one}/{field}": f"removed the {field} of {named}" for field in file_fields},
    }


CHANGE_SENTENCES = {
    route: f"{{caller}} {change}<, on {{forwarded_to}}>"
    for route, change in {
        **_CHANGES,
        **_object_changes("image", "image", "content"),
        **_object_changes("bootconfig", "boot configuration", "kernel", "initramfs"),
        **_object_changes("repo", "repository", "iso"),
    }.items()
}
