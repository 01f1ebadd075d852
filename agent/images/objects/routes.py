"""Images, boot configurations and repositories: the same seven routes for each kind."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace as replace_fields
from functools import partial
from pathlib import Path
from typing import Any

from agent.base.advice import Message
from agent.base.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.config import LiveConfig
from agent.copies.platform_commands import PLATFORM_COMMANDS, help_command
from agent.files.objects.links import iter_links
from agent.files.unused.file_service import FileService
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, REPOS
from agent.images.references.use_marks import iter_image_links
from agent.images.validation.change_warnings import (
    RelatedObjects,
    new_files,
    warn_about_change,
    warn_about_file,
    warn_about_length,
)
from agent.images.validation.file_roles import Role, detect_kind_of, iter_roles, read_start
from agent.images.validation.registrations import Registrations
from agent.images.wire import ObjectEndpoints
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import Body, Guard, RecordSchema
from agent.web.request_context import RequestContext, Result
from agent.web.router import Handler, Route, RouteAccess

_ChangeMetaOf = Callable[
    [RequestContext, Record | None, Record | None, Sequence[str]], Awaitable[dict[str, Any] | None]
]


def _routes_of_kind(
    schema: RecordSchema,
    permission: str,
    objects: Mapping[Kind, RecordCollection],
    change_meta: _ChangeMetaOf,
    registrations: Registrations | None,
    live: LiveConfig,
) -> list[Route]:
    """Return the routes of one kind. The names of its permissions begin with `permission`."""
    access, read, write = RouteAccess.TOKEN, f"{permission}Read", f"{permission}Write"
    endpoints, noun = ObjectEndpoints(schema.kind), schema.noun
    by_uid: Any = dict[str, schema.response_type]  # type: ignore[name-defined]  # The schema makes this type.

    def record_result(record: Record, meta: dict[str, Any] | None = None) -> Result:
        return Result({record.uid: schema.view(record)}, revision=record.revision, meta=meta)

    async def check_files(key: str | None, body: Body) -> list[str]:
        if registrations is None:
            return []
        return await registrations.check(schema, await objects[schema.kind].get(key) if key else None, body)

    async def change(
        request: RequestContext, write: Callable[[str, Body, int | None, Guard], Awaitable[Record]]
    ) -> Result:
        replaced: list[Body] = []  # The guard sees the body that each attempt replaces.
        body, uid = await request.body(), request.path_param("uid")
        warnings = await check_files(uid, body)
        after = await write(uid, body, request.if_match, lambda old, _: replaced.append(old))
        if not replaced:
            return record_result(after)
        before = Record(after.kind, after.uid, 0, replaced[-1], replaced[-1].get("name"))
        return record_result(after, await change_meta(request, before, after, warnings))

    @Route(endpoints.list_all.described_as(data=by_uid), access, read, summary=f"List the {schema.kind}s by uid")
    async def list_all(request: RequestContext) -> Result:
        meta = {"platform_command": PLATFORM_COMMANDS[schema.kind]} if _has_platform(live) else None
        return Result(await objects[schema.kind].list_all(), meta=meta)

    @Route(
        endpoints.create.described_as(body=schema.full_body_type),
        access,
        write,
        summary=f"Create {noun}",
        status=201,
        has_etag=True,
    )
    async def create(request: RequestContext) -> Result:
        warnings = await check_files(None, body := await request.body())
        record = await objects[schema.kind].create(body)
        request.audit_fields["object"] = record.uid
        location = f"/api/v1{endpoints.read.at(record.uid).path}"
        meta = await change_meta(request, None, record, warnings)
        return Result(record.uid, status=201, revision=record.revision, headers={"Location": location}, meta=meta)

    @Route(endpoints.describe, access, read, summary=f"Describe the fields of {noun}")
    async def describe(request: RequestContext) -> Result:
        return Result(schema.describe_fields())

    @Route(
        endpoints.read.described_as(data=by_uid),
        access,
        read,
        summary=f"Read {noun}, by uid or name",
        has_etag=True,
    )
    async def read_one(request: RequestContext) -> Result:
        return record_result(await objects[schema.kind].get(request.path_param("uid")))

    @Route(
        endpoints.patch.described_as(data=by_uid, body=schema.patch_body_type),
        access,
        write,
        summary=f"Change some fields of {noun}. null resets a field to its default",
        has_etag=True,
    )
    async def patch(request: RequestContext) -> Result:
        return await change(request, objects[schema.kind].patch)

    @Route(
        endpoints.replace.described_as(data=by_uid, body=schema.full_body_type),
        access,
        write,
        summary=f"Change all fields of {noun}",
        has_etag=True,
    )
    async def replace(request: RequestContext) -> Result:
        return await change(request, objects[schema.kind].replace)

    @Route(endpoints.delete, access, write, summary=f"Delete {noun}, but not its files", has_etag=True)
    async def delete(request: RequestContext) -> Result:
        record = await objects[schema.kind].delete(request.path_param("uid"), request.if_match)
        return Result(record.uid, meta=await change_meta(request, record, None, ()))

    bound = (route.bind() for route in (list_all, create, describe, read_one, patch, replace, delete))
    return [
        replace_fields(route, handler=partial(_name_platform_command, route.handler, schema.kind, live))
        for route in bound
    ]


def _has_platform(live: LiveConfig) -> bool:
    return bool(live.config.store_from_platform or live.config.files.platform_url)


async def _name_platform_command(handler: Handler, kind: Kind, live: LiveConfig, request: RequestContext) -> Result:
    """Call a handler. On a head of the platform, an object that is not found is probably one of the platform."""
    try:
        return await handler(request)
    except NotFound as err:
        if not _has_platform(live):
            raise
        advice = Message("For an object of the platform, use its command: {}", help_command(PLATFORM_COMMANDS[kind]))
        raise NotFound(Message("{} in the agent's records. {}", err, advice), code=err.code) from err


async def describe_change(
    disks: Disks,
    objects: Mapping[Kind, RecordCollection],
    files: FileService | None,
    live: LiveConfig,
    request: RequestContext,
    before: Record | None,
    after: Record | None,
    known: Sequence[str] = (),
) -> dict[str, Any] | None:
    """Return the `ChangeMeta` of a change that is committed. No failure here makes it look undone.

    `known` are warnings from before it. Without `files`, nothing says that a file which the change names is missing.
    """
    warnings = list(known)
    try:
        related = await _read_related(objects, before, after)
        warnings += await asyncio.to_thread(
            lambda: warn_about_change(before, after, RelatedObjects(related, live.config.boot_url))
        )
        root = live.config.files.root
        if after and files and (named := await asyncio.to_thread(new_files, before, after, root)):
            warnings += map(warn_about_file, await files.missing.check(named, for_operator=request.caller.local))
        for role in iter_roles([after] if after else []):
            if before is None or before.body.get(role.field) != role.record.body[role.field]:
                warnings += await _check_header(disks, root, role)
    except Unavailable as err:
        failure = Message("the agent could not check what this change breaks: {}", err)
        warnings.append(str(failure))
        if failure.commands:
            return {"warnings": warnings, "warning_steps": {str(failure): failure.steps}}
    return {"warnings": warnings} if warnings else None


async def _check_header(disks: Disks, root: Path, role: Role) -> list[str]:
    with suppress(NotFound, Unavailable):  # Such a file has a warning or a finding of its own.
        start, size = await read_start(disks, root, role.filename)
        misfit = role.describe_misfit(detect_kind_of(start))
        wrong_kind = [f"{misfit}. Nodes may not boot. Check that it is the right file."] if misfit else []
        return [*wrong_kind, *warn_about_length(role.filename, start, size)]
    return []


async def _read_related(
    objects: Mapping[Kind, RecordCollection], before: Record | None, after: Record | None
) -> list[Record]:
    """Return the objects that a changed one names, and those that may name it."""
    related: list[Record] = []
    if after is not None:
        targets = {link.target for link in iter_links([after])} | {target for _, target in iter_image_links(after)}
        for kind, key in targets:
            with suppress(NotFound):
                related.append(await objects[Kind(kind)].get(key))
    if before is not None and before.kind is not Kind.BOOTCONFIG:
        related += await objects[Kind.BOOTCONFIG].list_records()
    return list({(record.kind, record.uid): record for record in related}.values())


def routes(
    disks: Disks,
    objects: Mapping[Kind, RecordCollection],
    files: FileService,
    registrations: Registrations | None,
    live: LiveConfig,
) -> list[Route]:
    """Return the routes of all kinds."""
    change_meta = partial(describe_change, disks, objects, files, live)
    return [
        *_routes_of_kind(IMAGES, "Images", objects, change_meta, registrations, live),
        *_routes_of_kind(BOOTCONFIGS, "BootConfigs", objects, change_meta, registrations, live),
        *_routes_of_kind(REPOS, "Repos", objects, change_meta, registrations, live),
    ]
