"""Collects the warnings about a committed change, for the `meta` of its response."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.base.text.advice import Message
from agent.config import LiveConfig
from agent.files.objects.links import iter_links, label
from agent.files.unused.file_service import FileService
from agent.images.history.stored_form import history_uid, parse_history
from agent.images.history.values import list_changed
from agent.images.references.links import iter_image_links
from agent.images.validation.change_warnings import (
    RelatedObjects,
    may_affect_users,
    new_files,
    warn_about_change,
    warn_about_file,
)
from agent.images.validation.file_roles import FileHeader, FileRole, iter_roles, read_start
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection
from agent.web.request.context import RequestContext

VERSION = "<; it is version {boot_version}>"
"""The template with which an audit line names the version that a boot configuration has got."""
CHANGES = "<: {fields:all}><; the image was {old_image}, and is now {new_image}>" + VERSION
"""The template with which an audit line says what has changed in an object."""


class ChangeReporter:
    """Reads the objects and the file headers that a change affects, and returns the warnings about it.

    Without `files`, it does not check for missing files.
    """

    def __init__(
        self, disks: Disks, objects: Mapping[Kind, RecordCollection], files: FileService | None, live: LiveConfig
    ) -> None:
        self._disks = disks
        self._objects = objects
        self._files = files
        self._live = live

    async def describe(
        self, request: RequestContext, before: Record | None, after: Record | None, earlier_warnings: Sequence[str] = ()
    ) -> dict[str, Any] | None:
        """Return the `ChangeMeta` of a committed change, or None if there is no warning.

        `earlier_warnings` are those of the checks before the commit. The audit line gets the object's name.
        """
        request.audit_fields |= _audit_fields(before, after)
        if before and after and before.body.get("image") != after.body.get("image"):
            request.audit_fields["old_image"] = await self._name_image(before)
            request.audit_fields["new_image"] = await self._name_image(after)
        if after and after.kind is Kind.BOOTCONFIG and (before is None or list_changed(before.body, after.body)):
            request.audit_fields["boot_version"] = await self._find_version(after)
        warnings = list(earlier_warnings)
        try:
            related = await self._read_related(before, after)
            warnings += await asyncio.to_thread(
                lambda: warn_about_change(before, after, RelatedObjects(related, self._live.config.boot_url))
            )
            root = self._live.config.files.root
            if after and self._files:
                named = await asyncio.to_thread(new_files, before, after, root)
                if named:
                    missing = await self._files.missing.check(named, for_operator=request.caller.local)
                    warnings += map(warn_about_file, missing)
            if after:
                for role in iter_roles([after]):
                    if before is None or before.body.get(role.field) != after.body[role.field]:
                        warnings += await self._check_header(root, role)
        except Unavailable as err:
            # The change is committed. An error response would tell the client that it is not.
            failure = Message(t"the agent could not check what this change breaks: {err}")
            warnings.append(str(failure))
            if failure.commands:
                return {"warnings": warnings, "warning_steps": {str(failure): failure.steps}}
        if not warnings:
            return None
        return {"warnings": warnings}

    async def _find_version(self, bootconfig: Record) -> int | None:
        """Return the number of the version that a change has made. Another change may have followed already."""
        with suppress(Unavailable):
            stored = await self._objects[bootconfig.kind].store.get(Kind.RELEASE, history_uid(bootconfig.uid))
            for version in reversed(parse_history(stored).versions):
                if not list_changed(version.fields, bootconfig.body):
                    return version.number
        return None

    async def _name_image(self, bootconfig: Record) -> str:
        """Return the name of the image of a boot configuration, or its uid if the name is not known."""
        uid = bootconfig.body.get("image")
        if not uid:
            return "none"
        with suppress(NotFound, Unavailable):
            return label(await self._objects[Kind.IMAGE].get(uid))
        return str(uid)

    async def _check_header(self, root: Path, role: FileRole) -> list[str]:
        """Return warnings if the file is of the wrong kind for its field, or is truncated."""
        try:
            start, size = await read_start(self._disks, root, role.filename)
        except NotFound, Unavailable:
            return []  # Such a file has a warning or a finding of its own.
        header = FileHeader.parse(start)
        warnings: list[str] = []
        if misfit := role.describe_misfit(header.kind):
            warnings.append(f"{misfit}. Nodes may not boot. Check that it is the right file.")
        if truncation := header.describe_truncation(role.filename, size):
            warnings.append(f"{truncation}. Set the whole file.")
        return warnings

    async def _read_related(self, before: Record | None, after: Record | None) -> list[Record]:
        """Return the objects that a changed one names, and those that the change may break."""
        related: list[Record] = []
        if after is not None:
            link_targets = {link.target for link in iter_links([after])}
            image_targets = {target for _, target in iter_image_links(after)}
            for kind, key in link_targets | image_targets:
                with suppress(NotFound):
                    related.append(await self._objects[Kind(kind)].get(key))
        if before is not None and before.kind is not Kind.BOOTCONFIG and may_affect_users(before, after):
            related += await self._objects[Kind.BOOTCONFIG].list_records()
        unique = {(record.kind, record.uid): record for record in related}
        return list(unique.values())


def _audit_fields(before: Record | None, after: Record | None) -> dict[str, Any]:
    """Return the name of an object and its changed fields. Their values may be secret, as in a kernel command line."""
    if before is None or after is None:
        record = before or after
        return {"name": record.name} if record else {}
    names = sorted({*before.body, *after.body})
    return {"name": after.name, "fields": [name for name in names if before.body.get(name) != after.body.get(name)]}
