"""Files of this head's store: unused files, the trash, and the references of objects to files."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from urllib.parse import parse_qsl

from msgspec import UNSET

from agent.base.api.progress import Progress
from agent.base.api.wire import SEARCH_ID_HEADER, Changed
from agent.base.disks.disks import Disks
from agent.base.errors import FieldError, InvalidValue
from agent.config import LiveConfig
from agent.files.batches import sort_in_batches
from agent.files.file_entries import TrashedFile, format_timestamp
from agent.files.paths import escape_non_utf8, unescape_non_utf8
from agent.files.platform.objects import COLLECTION_NAMES, PlatformObjects
from agent.files.references.service import References
from agent.files.references.texts.memory import DIGESTS_HEADER, READ_TEXTS, TextsAnswer
from agent.files.references.texts.shared_search import SharedSearch, share_search
from agent.files.typed_names import resolve_typed_names
from agent.files.unused.file_service import FileService
from agent.files.wire import (
    ACCEPT_EMPTY,
    EMPTY_TRASH,
    EMPTY_TRASH_PLANNED,
    LIST_REFERENCES,
    LIST_TRASH,
    LIST_UNUSED,
    REMOVE_FILES,
    REMOVE_UNUSED,
    RESTORE_FILES,
    SEARCH_PROGRESS,
    KeptFile,
    RollbackNeed,
    StoredFile,
    Totals,
    TrashEntry,
)
from agent.heads.patient_peers import PatientPeers
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result, invalid_field
from agent.web.request.plans import allow_plan_of_files, plan_meta
from agent.web.router import SCOPE, Route, RouteAccess

ListRollbackNeeds = Callable[[], Awaitable[Sequence[RollbackNeed]]]

_KIND_BY_COLLECTION = {name: kind for kind, name in COLLECTION_NAMES.items()}
_FILES = "<{files:if}{files:#file}|{filename}|files>"
_EMPTY_TRASH_AUDIT = Audit("delete", "deleted", f"{_FILES} from the trash")


@Route(LIST_UNUSED, RouteAccess.KNOWN_HEAD, parameters=(SCOPE,), is_open_to_addresses=True)
async def list_unused(request: RequestContext, files: FileService) -> Result[list[StoredFile]]:
    """List the unused files that a cleanup would take. Those of the site are in `meta.unmanaged`."""
    with _share_clients_search(request):
        scan = await files.find_unused(refresh_peers=True)
    return await asyncio.to_thread(lambda: Result([file.stored_file for file in scan.unused], meta=scan.meta))


@Route(
    REMOVE_UNUSED,
    RouteAccess.KNOWN_HEAD,
    flags=("dry_run", "force"),
    parameters=(SCOPE,),
    extra_fields={"kept": list[KeptFile]},
    audit=Audit("move", "moved", "<{files:if}{files:#unused file}|the unused files> to the trash"),
)
async def remove_unused(
    request: RequestContext, files: FileService, rollbacks: ListRollbackNeeds
) -> Result[list[StoredFile]]:
    """Move the agent's unused files to the trash. `force` allows a removal so large that it looks like a mistake."""
    allow_plan_of_files(request)
    return await _remove(request, files, rollbacks, None)


@Route(
    REMOVE_FILES,
    RouteAccess.KNOWN_HEAD,
    flags=("dry_run", "force", "overrule", "recursive"),
    extra_fields={"kept": list[KeptFile]},
    audit=Audit("move", "moved", f"{_FILES} to the trash"),
)
async def remove_named(
    request: RequestContext, disks: Disks, files: FileService, rollbacks: ListRollbackNeeds, live: LiveConfig
) -> Result[list[StoredFile]]:
    """Move some of the unused files to the trash, by name. With `overrule`, also those that only a guess keeps.

    With `recursive` or `overrule`, a directory in `filenames` stands for the files below it.
    """
    allow_plan_of_files(request)
    body = await request.body_as(REMOVE_FILES.body)
    if body.plan is not UNSET:
        if body.filenames is not UNSET:
            raise invalid_field("plan", "cannot be sent together with filenames")
        modified = {file.filename: file.modified for file in body.plan}
        request.audit_fields["filename"] = await asyncio.to_thread(sort_in_batches, modified, str)
        return await _remove(request, files, rollbacks, modified.keys(), modified)
    if body.filenames is UNSET:
        fault = FieldError("filenames", "is required")
        raise InvalidValue(f"the body is invalid: {fault}", fields=[fault])
    request.audit_fields["filename"] = filenames = await _names_in_store(disks, live, sorted(body.filenames))
    return await _remove(request, files, rollbacks, frozenset(filenames))


def _share_clients_search(request: RequestContext) -> AbstractContextManager[SharedSearch]:
    """Reuse the client's search ID, so that each peer scans once. A permanent deletion always takes a new ID."""
    search_id = request.http.headers.get(SEARCH_ID_HEADER, "")
    return share_search(search_id if search_id.isascii() and search_id.isalnum() else "")


async def _names_in_store(disks: Disks, live: LiveConfig, typed: Iterable[str]) -> list[str]:
    return await resolve_typed_names(disks, typed, live.config.files.root)


async def _remove(
    request: RequestContext,
    files: FileService,
    rollbacks: ListRollbackNeeds,
    filenames: Collection[str] | None,
    modified: Mapping[str, str] | None = None,
) -> Result:
    dry_run = request.flag("dry_run")
    force = request.flag("force")
    overrule = filenames is not None and request.flag("overrule")
    recursive = filenames is not None and request.flag("recursive")
    with _share_clients_search(request):
        removal = await files.remove(
            filenames, modified=modified, dry_run=dry_run, force=force, overrule=overrule, recursive=recursive
        )
    meta = await asyncio.to_thread(lambda: removal.meta)
    request.audit_fields |= {"files": len(removal.removed), "bytes": meta["bytes"]}
    # A file that is young or protected was a target only if the request names it.
    spared = removal.search.unlisted + sum(1 for file in removal.search.kept if filenames is not None or file.failed)
    request.record_outcome(changed=bool(removal.removed) and not dry_run, kept=spared + len(removal.kept))
    needed = await _find_rollbacks(rollbacks, removal.removed)
    plan = plan_meta(request) if dry_run else {}
    return Result(removal.removed, meta={**meta, **needed, **plan}, extra_fields={"kept": meta["kept"]})


async def _find_rollbacks(
    rollbacks: ListRollbackNeeds, files: Sequence[StoredFile | TrashedFile]
) -> dict[str, list[RollbackNeed]]:
    """Return the part of `meta` that names the rollbacks that need some of the files."""
    needs = await rollbacks() if files else ()
    wanted = {need.filename for need in needs}
    found = {file.filename for file in files if file.filename in wanted}
    return {"rollbacks": [need for need in needs if need.filename in found]} if found else {}


@Route(SEARCH_PROGRESS, RouteAccess.KNOWN_HEAD)
async def show_progress(request: RequestContext, files: FileService, peers: PatientPeers) -> Result[Progress | None]:
    """Show the progress of a running scan or removal of unused files, or null."""
    return Result(peers.progress or files.progress)


@Route(LIST_REFERENCES, RouteAccess.KNOWN_HEAD, parameters=("filename",))
async def list_references(request: RequestContext, disks: Disks, references: References, live: LiveConfig) -> Result:
    """List the fields of objects that name files. With `filename`, list every field that means this file."""
    (filename,) = await _names_in_store(disks, live, [request.query_param("filename")])
    if not filename:
        return Result(await references.iter_all_uses())
    return Result(await references.uses(unescape_non_utf8(filename)))


@Route(READ_TEXTS, RouteAccess.OTHER_HEAD, parameters=("known",), flags=("fresh",), has_transient_refusals=True)
async def tell_texts(request: RequestContext, references: References) -> Result[TextsAnswer]:
    """Tell another head the words of the text files that are needed here. With `fresh`, after a new search."""
    known = request.query_param("known")
    digests = dict(parse_qsl(request.http.headers.get(DIGESTS_HEADER, "")))
    with _share_clients_search(request):
        return Result(await references.tell_texts(known, fresh=request.flag("fresh"), digests=digests))


@Route(
    ACCEPT_EMPTY,
    RouteAccess.ROOT,
    audit=Audit("accept", "accepted", "that the platform has no file of <the kind {object}|one kind>"),
)
async def accept_empty(request: RequestContext, platform: PlatformObjects, live: LiveConfig) -> Result[str]:
    """Confirm that the platform intentionally has no file of one kind. This expires when it has one again."""
    body = await request.body_as(ACCEPT_EMPTY.body)
    request.audit_fields["object"] = body.kind
    if not live.config.files.platform_url:
        raise InvalidValue("files.platform_url is not set, so there is nothing to confirm", code="no-platform")
    changed = await platform.accept_empty(_KIND_BY_COLLECTION[body.kind])
    request.record_outcome(changed=changed)
    return Result(body.kind, meta=Changed(changed=changed))


@Route(LIST_TRASH, RouteAccess.KNOWN_HEAD, parameters=(SCOPE,))
async def list_trash(request: RequestContext, files: FileService, rollbacks: ListRollbackNeeds) -> Result:
    """List the files in the trash, the oldest first."""
    allow_plan_of_files(request)
    trash = await files.trash.list_files()
    needed = await _find_rollbacks(rollbacks, trash)
    return Result(map(_trash_entry, trash), meta={**_totals(trash), **needed, **plan_meta(request)})


@Route(
    RESTORE_FILES,
    RouteAccess.KNOWN_HEAD,
    extra_fields={"kept": list[KeptFile], "other_copies": list[TrashEntry]},
    audit=Audit("restore", "restored", "<{restored}|{filename}|files> from the trash", remainder="not restored"),
)
async def restore_files(request: RequestContext, disks: Disks, files: FileService, live: LiveConfig) -> Result:
    """Restore files from the trash. If one is not there, or its name is taken, none is restored."""
    body = await request.body_as(RESTORE_FILES.body)
    request.audit_fields["filename"] = filenames = await _names_in_store(disks, live, body.filenames)
    restored, kept = await files.trash.restore(filenames, body.slot)
    request.audit_fields["restored"] = [escape_non_utf8(file.filename) for file in restored]
    request.record_outcome(changed=bool(restored), kept=len(kept))
    names = {file.filename for file in restored}
    others = [_trash_entry(file) for file in await files.trash.list_files() if file.filename in names]
    beside = {"kept": kept, "other_copies": others}
    return Result(map(_trash_entry, restored), meta=_totals(restored), extra_fields=beside)


@Route(
    EMPTY_TRASH,
    RouteAccess.HEAD_CERTIFICATE,
    flags=("force",),
    extra_fields={"kept": list[KeptFile]},
    audit=_EMPTY_TRASH_AUDIT,
)
async def empty_trash(
    request: RequestContext, files: FileService, rollbacks: ListRollbackNeeds
) -> Result[list[TrashEntry]]:
    """Delete all files in the trash. `force` does not check whether an object refers to them."""
    return await _empty(request, files, rollbacks, None)


@Route(
    EMPTY_TRASH_PLANNED,
    RouteAccess.HEAD_CERTIFICATE,
    flags=("force",),
    extra_fields={"kept": list[KeptFile]},
    audit=_EMPTY_TRASH_AUDIT,
)
async def delete_planned(
    request: RequestContext, files: FileService, rollbacks: ListRollbackNeeds
) -> Result[list[TrashEntry]]:
    """Delete only those files in the trash that a plan names."""
    allow_plan_of_files(request)
    body = await request.body_as(EMPTY_TRASH_PLANNED.body)
    return await _empty(request, files, rollbacks, {(file.filename, file.slot) for file in body.plan})


async def _empty(
    request: RequestContext, files: FileService, rollbacks: ListRollbackNeeds, plan: Collection[tuple[str, str]] | None
) -> Result:
    deleted, kept = await files.trash.empty(plan, force=request.flag("force"))
    request.audit_fields |= _totals(deleted)
    skipped = len(kept) if plan is None else len(plan) - len(deleted)
    request.record_outcome(changed=bool(deleted), kept=skipped)
    meta = {**_totals(deleted), **await _find_rollbacks(rollbacks, deleted)}
    return Result(map(_trash_entry, deleted), meta=meta, extra_fields={"kept": kept})


def _trash_entry(file: TrashedFile) -> TrashEntry:
    return TrashEntry(escape_non_utf8(file.filename), file.slot, file.size, format_timestamp(file.deleted_at))


def _totals(files: Sequence[TrashedFile]) -> Totals:
    return {"files": len(files), "bytes": sum(file.size for file in files)}


def routes(
    disks: Disks,
    files: FileService,
    references: References,
    platform: PlatformObjects,
    rollbacks: ListRollbackNeeds,
    searching_peers: PatientPeers,
    live: LiveConfig,
) -> list[Route]:
    """Return the routes of the file store."""
    return [
        list_unused.bind(files),
        remove_unused.bind(files, rollbacks),
        remove_named.bind(disks, files, rollbacks, live),
        show_progress.bind(files, searching_peers),
        list_references.bind(disks, references, live),
        tell_texts.bind(references),
        accept_empty.bind(platform, live),
        list_trash.bind(files, rollbacks),
        restore_files.bind(disks, files, live),
        empty_trash.bind(files, rollbacks),
        delete_planned.bind(files, rollbacks),
    ]
