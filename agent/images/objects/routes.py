"""Images, boot configurations and repositories: the same seven routes for each kind."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace as replace_fields
from functools import partial
from typing import Any

from agent.base.disks.disks import Disks
from agent.base.errors import NotFound
from agent.base.text.advice import Message
from agent.config import LiveConfig
from agent.copies.platform_commands import PLATFORM_COMMANDS, help_command
from agent.files.unused.file_service import FileService
from agent.images.objects.audits import describe_change, describe_creation, name_object
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, REPOS
from agent.images.rollback.needs import ImageNeeds
from agent.images.validation.change_reporter import ChangeReporter
from agent.images.validation.change_warnings import warn_about_rollback
from agent.images.validation.registrations import RegistrationChecker
from agent.images.wire import ObjectEndpoints
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import Body, Guard, RecordSchema
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result
from agent.web.router import Handler, Route, RouteAccess


def _routes_of_kind(
    schema: RecordSchema,
    permission: str,
    image_needs: ImageNeeds,
    objects: Mapping[Kind, RecordCollection],
    reporter: ChangeReporter,
    registrations: RegistrationChecker | None,
    live: LiveConfig,
) -> list[Route]:
    """Return the routes of one kind. The names of its permissions begin with `permission`."""
    access = RouteAccess.TOKEN
    read = f"{permission}Read"
    write = f"{permission}Write"
    endpoints = ObjectEndpoints(schema.kind)
    noun = schema.noun
    by_uid: Any = dict[str, schema.response_type]  # type: ignore[name-defined]  # The schema makes this type.

    def record_result(record: Record, meta: dict[str, Any] | None = None) -> Result:
        return Result({record.uid: schema.view(record)}, revision=record.revision, meta=meta)

    async def read_body(request: RequestContext, key: str | None) -> tuple[Body, list[str]]:
        """Return the fields to write, and the warnings about the files that they name."""
        body = await request.body()
        if registrations is None:
            return body, []
        before = None
        if key:
            before = await objects[schema.kind].get(key)
        warnings = await registrations.check(schema, before, body)
        return await registrations.add_mtimes(schema, before, body), warnings

    async def change(
        request: RequestContext, save: Callable[[str, Body, int | None, Guard], Awaitable[Record]]
    ) -> Result:
        uid = request.path_param("uid")
        body, warnings = await read_body(request, uid)
        # A write is retried after a concurrent change, so only its guard sees the body that it finally replaces.
        replaced: list[Body] = []
        after = await save(uid, body, request.if_match, lambda old, _: replaced.append(old))
        request.record_outcome(changed=bool(replaced))
        if not replaced:
            return record_result(after)
        old_body = replaced[-1]
        before = Record(after.kind, after.uid, 0, old_body, old_body.get("name"))
        return record_result(after, await reporter.describe(request, before, after, warnings))

    @Route(endpoints.list_all.described_as(data=by_uid), access, read, summary=f"List the {schema.kind}s by uid")
    async def list_all(request: RequestContext) -> Result:
        meta = None
        if _has_platform(live):
            meta = {"platform_command": PLATFORM_COMMANDS[schema.kind]}
        return Result(await objects[schema.kind].list_all(), meta=meta)

    @Route(
        endpoints.create.described_as(body=schema.full_body_type),
        access,
        write,
        summary=f"Create {noun}",
        status=201,
        has_etag=True,
        audit=describe_creation(schema),
    )
    async def create(request: RequestContext) -> Result:
        body, warnings = await read_body(request, None)
        record = await objects[schema.kind].create(body)
        request.audit_fields["object"] = record.uid
        location = f"/api/v1{endpoints.read.at(record.uid).path}"
        meta = await reporter.describe(request, None, record, warnings)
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
        record = await objects[schema.kind].get(request.path_param("uid"))
        needs = await image_needs.find(record)
        return record_result(record, {"rollbacks": needs} if needs else None)

    @Route(
        endpoints.patch.described_as(data=by_uid, body=schema.patch_body_type),
        access,
        write,
        summary=f"Change some fields of {noun}. null resets a field to its default",
        has_etag=True,
        audit=describe_change(schema),
    )
    async def patch(request: RequestContext) -> Result:
        return await change(request, objects[schema.kind].patch)

    @Route(
        endpoints.replace.described_as(data=by_uid, body=schema.full_body_type),
        access,
        write,
        summary=f"Change all fields of {noun}",
        has_etag=True,
        audit=describe_change(schema),
    )
    async def replace(request: RequestContext) -> Result:
        return await change(request, objects[schema.kind].replace)

    @Route(
        endpoints.delete,
        access,
        write,
        summary=f"Delete {noun}, but not its files",
        has_etag=True,
        audit=Audit("delete", "deleted", name_object(schema)),
    )
    async def delete(request: RequestContext) -> Result:
        record = await objects[schema.kind].delete(request.path_param("uid"), request.if_match)
        needs = await image_needs.find(record) if record.kind is Kind.IMAGE else []
        warnings = [warn_about_rollback(record, need) for need in needs]
        return Result(record.uid, meta=await reporter.describe(request, record, None, warnings))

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
        advice = Message(t"For an object of the platform, use its command: {help_command(PLATFORM_COMMANDS[kind])}")
        raise NotFound(Message(t"{err} in the agent's records. {advice}"), code=err.code) from err


def routes(
    disks: Disks,
    image_needs: ImageNeeds,
    objects: Mapping[Kind, RecordCollection],
    files: FileService,
    registrations: RegistrationChecker | None,
    live: LiveConfig,
) -> list[Route]:
    """Return the routes of all kinds."""
    reporter = ChangeReporter(disks, objects, files, live)
    return [
        *_routes_of_kind(IMAGES, "Images", image_needs, objects, reporter, registrations, live),
        *_routes_of_kind(BOOTCONFIGS, "BootConfigs", image_needs, objects, reporter, registrations, live),
        *_routes_of_kind(REPOS, "Repos", image_needs, objects, reporter, registrations, live),
    ]
