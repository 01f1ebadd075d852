"""Findings about the files that objects name: which head lacks them, which has them, and how to get them there."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Container, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial

from agent.base.advice import Command, Message, Text, command, ctl, head
from agent.base.environment import Clock
from agent.base.errors import Unavailable
from agent.base.formatting import format_duration, join_some
from agent.copies import compat
from agent.copies.holders.file_view import Doubt, FileView, Inventory
from agent.copies.holders.surveyor import HolderSurveyor
from agent.copies.local.catalog import FileCatalog
from agent.copies.wire import FileHolders
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, Finding, failed, ok, reword, warning
from agent.files.findings import (
    RESCAN_MISSING,
    STORE,
    check_incomplete_files,
    check_missing_files,
    check_missing_objects,
)
from agent.files.missing_files import MissingFiles

_MISSING, _DAMAGED = "missing files", "damaged files"


@dataclass(frozen=True, slots=True)
class HolderFacts:
    """The cluster's view, and this head's own last look into its store, which a witness does not have."""

    view: FileView
    now: datetime
    own_objects: Container[str] = ()
    """The files that the agent's records name. `files sync` copies no others, and no directory."""
    with_checksum: Container[str] = ()
    """Those of them that `files sync` can repair."""
    referenced: int = 0
    missing: Collection[str] = ()
    incomplete: Mapping[str, str] | None = None
    disputed: Collection[str] = ()
    """The files about which the agent's records contradict each other."""


def holder_checks(
    surveyor: HolderSurveyor, missing: MissingFiles, catalog: FileCatalog, is_witness: Callable[[], bool], clock: Clock
) -> list[DoctorCheck]:
    """Return the doctor's check of the files that objects name."""
    return [DoctorCheck(STORE, partial(_examine, surveyor, missing, catalog, is_witness, clock))]


async def _examine(
    surveyor: HolderSurveyor, missing: MissingFiles, catalog: FileCatalog, is_witness: Callable[[], bool], clock: Clock
) -> DoctorCheckResult:
    try:
        has_store = not is_witness()  # No node boots from a witness.
        recheck = missing.recheck() if has_store else asyncio.sleep(0, result=True)
        view, named, is_rechecked = await asyncio.gather(surveyor.survey(), catalog.files(), recheck)
    except Unavailable:
        return DoctorCheckResult([], is_complete=False)  # The database has a finding of its own.
    own_files = {name for name in named if not name.endswith("/")}
    facts = HolderFacts(view, clock.now(), own_files, {name for name in own_files if named[name].checksum})
    facts = replace(facts, disputed=[name for name, file in named.items() if file.is_disputed])
    objects = []
    if has_store:
        facts = replace(
            facts,
            referenced=missing.referenced_count,
            missing=missing.on_this_head,
            incomplete=missing.incomplete,
        )
        objects = check_missing_objects([(one.name, one.kind, one.target) for one in missing.objects])
    findings = await asyncio.to_thread(check_holders, facts)
    is_complete = is_rechecked and view.is_complete and all(answer.answered for answer in view.heads.values())
    unknown_reason = None
    if facts.missing and (own := view.heads.get(view.self_uid)) and not own.answered:
        unknown_reason = f"whether this head is fetching the files that it lacks ({own.reason})"
    return DoctorCheckResult([*findings, *objects], is_complete=is_complete, unknown_reason=unknown_reason)


def check_holders(facts: HolderFacts) -> list[Finding]:
    """Check the files of each head. A head that could not be asked has no finding here."""
    view = facts.view
    files = [file for file in view if file.missing or file.damaged]
    findings = []
    if view.self_uid in view.heads:
        findings += [*_check_missing_here(facts), *_check_damaged_here(facts, files)]
    for uid in view.heads:
        if uid != view.self_uid:
            # What every head lacks is one finding, and this head has made it, unless it is a witness.
            lacked = [
                file for file in files if uid in file.missing and (file.sources or view.self_uid not in view.heads)
            ]
            findings += _check_lacking(facts, uid, lacked)
            findings += _check_damaged(facts, uid, [file for file in files if uid in file.damaged])
    return [*findings, *_check_doubts(facts)]


def _check_doubts(facts: HolderFacts) -> list[Finding]:
    """A copy that only waits for its reading is no finding."""
    view, findings, disputed = facts.view, [], set(facts.disputed)
    for uid, inventory in view.inventories.items():
        doubts = inventory.doubts if view.heads[uid].answered else {}
        disputed |= {name for name in doubts if doubts[name] is Doubt.DISPUTED}
        if names := sorted(name for name in doubts if doubts[name] is Doubt.UNREADABLE):
            is_here = uid == view.self_uid
            detail = f"{'it' if is_here else view.heads[uid].name} cannot read its copy of {join_some(names)}"
            verify = ctl(*(() if is_here else ("--head", uid)), "files", "verify")
            todo, subject = Message("to see why, run `{}`", verify), THIS_HEAD if is_here else uid
            findings.append(
                warning("unreadable files", subject, detail, todo, cause="file-unreadable", command=verify, items=names)
            )
    if names := sorted(disputed):
        detail = f"objects record different checksums or sizes for {join_some(names)}, so one of them is wrong"
        todo = Message("correct or delete that object; the objects: {}", ctl("files", "references"))
        findings.append(failed("recorded checksums", STORE, detail, todo, cause="records-disagree", items=names))
    return findings


def _check_missing_here(facts: HolderFacts) -> list[Finding]:
    view, me = facts.view, facts.view.self_uid
    # The view can be newer, and then a transfer may have ended.
    absent = [file for file in map(view.of, sorted(facts.missing)) if me not in (*file.sources, *file.damaged)]
    absent = [file for file in absent if not view.doubt(me, file.filename)]
    # A transfer is no problem while a head, even one that is down, may have the file.
    unawaited = [file for file in absent if me not in file.fetching or not file.unknown]
    nowhere = [file for file in unawaited if view.is_lost(file.filename)]
    elsewhere = [file for file in unawaited if me in file.missing and not view.is_lost(file.filename)]
    missing = sorted([*nowhere, *elsewhere], key=lambda file: file.filename)
    if not missing:
        if fetching := [file.filename for file in absent if me in file.fetching]:
            return [ok(_MISSING, STORE, f"this head is fetching {join_some(fetching)}")]
        return [check_missing_files(facts.referenced, (), ())] if view.heads[me].answered and not absent else []
    lost = [file.filename for file in nowhere]
    alone = check_missing_files(facts.referenced, [file.filename for file in missing], lost)
    if alone.cause == "store-empty":
        return [_check_empty_store(facts, alone, missing)]
    findings = _check_lacking(facts, me, elsewhere)
    if nowhere and (unasked := _describe_unasked(facts, nowhere)):
        detail = f"this head lacks {join_some(lost)}, and no head that answered has a copy; {unasked}"
        todo = Message("start the heads that are down; the objects: {}", ctl("files", "missing"))
        findings.append(reword(alone, detail=detail, todo=todo))
    elif nowhere:
        findings.append(alone)
    return findings


def _check_empty_store(facts: HolderFacts, alone: Finding, files: Sequence[FileHolders]) -> Finding:
    """`alone` is the finding for a head without others. Its store is either new or not mounted."""
    available = [file for file in files if file.sources]
    detail = f"objects refer to {len(files)} files, and none of them is there"
    if not available:
        unasked = _describe_unasked(facts, files)
        return reword(alone, detail=Message("{} {}", alone.description, unasked)) if unasked else alone
    share = "them" if len(available) == len(files) else f"{len(available)} of them"
    detail += f"; {_name_sources(facts.view, available)} can supply {share}"
    failure = _describe_failure(facts.view, facts.view.self_uid, files)
    todo, sync = _advise(facts, facts.view.self_uid, available, facts.own_objects)
    todo = Message(
        "if the store has a file system of its own, check that it is mounted: `{}`; {}", command("findmnt"), todo
    )
    return reword(replace(alone, command=str(sync) if sync else None), detail=Message.of(detail, failure), todo=todo)


def _check_lacking(facts: HolderFacts, uid: str, files: Sequence[FileHolders]) -> list[Finding]:
    if not files:
        return []
    view, is_here = facts.view, uid == facts.view.self_uid
    detail = f"{'it' if is_here else view.heads[uid].name} lacks {_count(files)}: {_list_with_sources(view, files)}"
    if unasked := _describe_unasked(facts, [file for file in files if not file.sources]):
        detail += f"; {unasked}"
    text = Message.of(detail, _describe_failure(view, uid, files))
    todo, sync = _advise(facts, uid, files, facts.own_objects)
    subject, action = (THIS_HEAD, RESCAN_MISSING) if is_here else (uid, None)
    items = [file.filename for file in files]
    return [warning(_MISSING, subject, text, todo, action, cause="head-lacks-files", command=sync, items=items)]


def _check_damaged_here(facts: HolderFacts, files: Sequence[FileHolders]) -> list[Finding]:
    me, incomplete = facts.view.self_uid, facts.incomplete or {}
    findings = check_incomplete_files(incomplete)
    if available := [file for file in map(facts.view.of, incomplete) if file.sources and me not in file.sources]:
        todo, sync = _advise(facts, me, available, facts.with_checksum)
        detail = Message(
            "{}; {} can supply a whole copy", findings[0].description, _name_sources(facts.view, available)
        )
        findings = [reword(replace(findings[0], command=str(sync) if sync else None), detail=detail, todo=todo)]
    differing = [file for file in files if me in file.damaged and file.filename not in incomplete]
    return [*findings, *_check_damaged(facts, me, differing)]


def _check_damaged(facts: HolderFacts, uid: str, files: Sequence[FileHolders]) -> list[Finding]:
    """A damaged copy fails the head that has it, because its nodes get that copy."""
    if not files:
        return []
    view, is_here = facts.view, uid == facts.view.self_uid
    name = "it" if is_here else view.heads[uid].name
    detail = f"{name} has a damaged copy of {_count(files)}: {_list_with_sources(view, files)}"
    todo, sync = _advise(facts, uid, files, facts.with_checksum)
    finding, subject = (failed, THIS_HEAD) if is_here else (warning, uid)
    items = [file.filename for file in files]
    return [finding(_DAMAGED, subject, detail, todo, cause="file-damaged", command=sync, items=items)]


def _advise(
    facts: HolderFacts, uid: str, files: Sequence[FileHolders], syncable: Container[str]
) -> tuple[Message, Command | None]:
    """Return how the head `uid` gets these files, and the command if there is one that works."""
    view = facts.view
    there = () if uid == view.self_uid else ("--head", uid)
    available = [file for file in files if file.sources]
    if not available:
        todo = Message(
            "copy them into the store, or upload them again; the objects: {}", ctl(*there, "files", "references")
        )
        if view.can_sync and any(file.filename in facts.with_checksum for file in files):
            todo = Message("search the trash of all heads: `{}`. Otherwise {}", ctl(*there, "files", "sync"), todo)
        if any(view.list_undecided(file.filename) for file in files):
            todo = Message("when all heads answer, look again: `{}`. If none has a copy: {}", ctl("status"), todo)
        return todo, None
    # By uid, because an operator may copy this text, and anyone with HeadsWrite chooses the names.
    sources = Message.join(" or ", map(head, sorted({source for file in available for source in file.sources})))
    if not view.can_sync:
        return Message(
            "the agent adds no file to the platform's store: copy them from {}, or upload them again with the "
            "platform's cw-imgctl or cw-bootctl",
            sources,
        ), None
    if uid in view.lacking_on_0_2:
        return compat.advise_upgrade(sources), None
    if not any(file.filename in syncable and view.is_sendable(file) for file in available):
        return Message(
            "copy them from {} into the store; the objects: {}", sources, ctl(*there, "files", "missing")
        ), None
    sync = ctl(*there, "files", "sync")
    return Message("run `{}`", sync), sync


def _count(files: Sequence[FileHolders]) -> str:
    return "1 file" if len(files) == 1 else f"{len(files)} files"


def _name_sources(view: FileView, files: Sequence[FileHolders]) -> str:
    return ", ".join(sorted({view.heads[uid].name for file in files for uid in file.sources}))


def _list_with_sources(view: FileView, files: Sequence[FileHolders]) -> str:
    def describe(file: FileHolders) -> str:
        names = ", ".join(sorted(view.heads[uid].name for uid in file.present or file.unread))
        state = "not yet verified" if names and not file.present else "whole"
        return f"{file.filename} ({state} on {names or 'no head that answered'})"

    return join_some([describe(file) for file in files])


def _describe_failure(view: FileView, uid: str, files: Sequence[FileHolders]) -> Text:
    inventory = view.inventories.get(uid, Inventory())
    filename = next((file.filename for file in files if inventory.failures.get(file.filename)), None)
    if filename is None:
        return ""
    reason = Message.from_steps(inventory.failure_steps.get(filename, ()), inventory.failures[filename])
    if reason.commands and uid != view.self_uid:
        reason = reason.map_commands(lambda one: replace(one, on=one.on or uid))
        reason = Message("{} (run that on {})", reason, view.heads[uid].name)
    return Message("; the last fetch failed: {}", reason)


def _describe_unasked(facts: HolderFacts, files: Sequence[FileHolders]) -> str:
    """Say which other heads could not be asked about these files, and whether they had one of them."""
    view, parts = facts.view, []
    had = {uid for file in files for uid in file.last_had}
    unknown = {
        uid for file in files for uid in file.unknown if uid in file.last_had or not view.doubt(uid, file.filename)
    }
    for uid in sorted(unknown - {view.self_uid}):
        answer = view.heads[uid]
        part = f"{answer.name} could not be asked ({answer.reason or 'it does not know the object yet'})"
        if uid in had and answer.as_of:
            age = max(0.0, (facts.now - datetime.fromisoformat(answer.as_of)).total_seconds())
            part += f", and had {'it' if len(files) == 1 else 'some'} {format_duration(age)} ago"
        parts.append(part)
    return "; ".join(parts)
