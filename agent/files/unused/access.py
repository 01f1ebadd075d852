"""Tells a removal by name how the agent gets access to a directory.

Whoever may write to a directory can replace all that is below it. So no command is offered for a directory below which
anything is kept, or may be. That includes a mount point, an exported path, and a link, hidden file or unreadable
directory that something may need. Nor is one offered while a head's texts, a menu or a table of exports are unknown,
or for a directory with an ACL, where chmod would only widen the mask. An ACL below an unreadable directory goes
unnoticed.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from itertools import chain

from msgspec import UNSET
from msgspec.structs import replace

from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import format_bytes, join_some
from agent.files.failures import FailedRemoval
from agent.files.file_entries import PRIVATE_FILE, DenialKind
from agent.files.file_store import FileStore
from agent.files.paths import escape_non_utf8, is_within, unescape_non_utf8
from agent.files.references.match.store_index import iter_parents, parent_of
from agent.files.references.search import ReferenceSearch
from agent.files.references.service import References
from agent.files.references.store_owner import StoreOwner
from agent.files.unused.denied_files import DeniedFile, add_up_trees
from agent.files.unused.exposed_files import LATER_FILES, add_undo, list_exposed, warn_of_exposed
from agent.files.unused.finder import UnusedFileFinder, explain_protection
from agent.files.unused.search_result import SearchResult
from agent.files.wire import KeptFile

_MAX_SUBTREES = 10
_MAX_SINGLE_DIRECTORIES = 20
"""Of files that are named one by one. Each is examined as a whole."""

_Keepers = dict[str, str]
"""The paths that stay or may be needed, each with words that continue a sentence about it."""


class AccessAdviser:
    """Methods raise Unavailable if the store cannot be used."""

    def __init__(self, store: FileStore, references: References, finder: UnusedFileFinder) -> None:
        self._store = store
        self._references = references
        self._finder = finder

    async def explain(self, named: SearchResult, *, overrule: bool) -> None:
        """Turn the denied files of a result of `select_named` into failures, and add the advice."""
        directories = set(map(unescape_non_utf8, named.named_directories))
        tops = {path for path in directories if directories.isdisjoint(iter_parents(path))}
        in_trees, single = await asyncio.to_thread(_divide, named.denied, tops)
        safe = await self._select_safe_parents(named, single, overrule=overrule)
        await asyncio.to_thread(_describe_denied, named, tops, in_trees, safe)
        named.unwritable = await asyncio.to_thread(add_up_trees, (file.stat for file in in_trees), tops)
        closed = chain((file.stat.filename for file in in_trees), named.references.scan.denied)
        needy = await asyncio.to_thread(tops.intersection, chain.from_iterable(map(iter_parents, closed)))
        if not needy:
            return
        unneeded = await asyncio.to_thread(_list_unneeded, named)
        granted: list[str] = []
        advice: list[KeptFile] = []
        for top in sorted(needy):
            if keepers := await self._find_keepers(named, top, unneeded, overrule=overrule):
                advice += await asyncio.to_thread(_refuse, top, keepers, in_trees, overrule=overrule)
            elif acls := await self._store.find_acls(top):
                _withdraw_read_commands(named, [top])
                advice.append(await asyncio.to_thread(_name_acls, top, acls))
            else:
                granted.append(top)
        if granted:
            removable = await asyncio.to_thread(unneeded.difference, named.linked)
            advice.append(await self._offer(named, granted, removable))
        named.access = advice

    async def _select_safe_parents(
        self, named: SearchResult, files: Iterable[DeniedFile], *, overrule: bool
    ) -> dict[str, list[str]]:
        """Return those directories of these files below which nothing is kept, each with its other files."""
        search = named.references
        safe = {}
        filenames = await asyncio.to_thread(set[str], (file.stat.filename for file in named.denied))
        for parent in sorted({parent_of(file.stat.filename) for file in files})[:_MAX_SINGLE_DIRECTORIES]:
            unneeded = await asyncio.to_thread(_list_unneeded, named)
            others = await asyncio.to_thread(
                list, (path for path in _iter_files(search, parent) if path not in unneeded)
            )
            if await asyncio.to_thread(any, map(search.graph.marks.find, others)):
                continue
            unneeded |= _list_unneeded(await self._finder.examine(others, search))
            if not await self._find_keepers(named, parent, unneeded, overrule=overrule):
                safe[parent] = await list_exposed(self._references, search.graph, parent, filenames)
        return safe

    async def _find_keepers(self, named: SearchResult, top: str, unneeded: Set[str], *, overrule: bool) -> _Keepers:
        """Also look at what no scan lists: links, mounts, and hidden or unreadable places."""
        search = named.references
        if search.unanswered:
            return {top: "may be needed by a head that gave no answer"}
        if tables := search.of_host.unread:
            return {top: f"may be mounted or exported by {tables[0].filename}, which {tables[0].explanation}"}
        if blockers := search.blockers:
            return {top: blockers[0].reason_to_keep}
        keepers = await asyncio.to_thread(_find_in_search, search, top, unneeded, overrule=overrule)
        keepers |= await asyncio.to_thread(_find_host_entries, search, top, overrule=overrule)
        private = _below(top, search.scan.denied)
        for path in await self._finder.list_changing(private):
            keepers[path] = "is not readable, and has changed within files.min_age"
        unlisted = [*private, *await asyncio.to_thread(_below, top, search.scan.symlinks)]
        for path, protection in (await self._references.match_keep(unlisted, search.graph)).items():
            keepers[path] = explain_protection(protection)
        for pattern in chain(named.unmatched_keep, search.graph.unmatched_unsearched):
            for path in [top] if "/." in f"/{pattern.removeprefix('./')}" else private:
                keepers[path] = f"may have a file that the agent does not see, and that `{pattern}` protects"
        return keepers

    async def _offer(self, named: SearchResult, tops: Sequence[str], removable: Set[str]) -> KeptFile:
        """Return the command. It replaces those for the single directories that the agent may not read."""
        private = _withdraw_read_commands(named, tops)
        names = [escape_non_utf8(top) for top in tops]
        sentences = [f"Nothing but permissions keeps the files below {join_some(names)}."]
        if await asyncio.to_thread(any, (_below(top, named.linked) for top in tops)):
            sentences.append("Files with a hard link elsewhere may still stay.")
        if private:
            sentences.append(f"The agent cannot look into {join_some(sorted(private))}: check that no node needs them.")
        sentences.append(
            "The next command changes the group and the mode of every directory there permanently. "
            "`files restore` does not undo that, which matters for a root file system."
        )
        if named.references.store_owner is StoreOwner.AGENT:
            sentences.append(f"{LATER_FILES}.")
        needs_force = await asyncio.to_thread(named.explain_suspicion, removable)
        sentences.append(f"Run it, and then repeat the removal{', which needs --force' if needs_force else ''}")
        grant, undo = await self._store.access_commands(tops)
        return KeptFile.of(names[0], add_undo(Message(t"{' '.join(sentences)}: {grant}"), undo))


def _withdraw_read_commands(named: SearchResult, tops: Sequence[str]) -> set[str]:
    """Drop the commands for the directories in these trees that the agent may not read. Returns their names."""
    private = {escape_non_utf8(path) for top in tops for path in _below(top, named.references.scan.denied)}
    named.skipped = [
        KeptFile(one.filename, "is not readable for the agent") if one.filename in private and one.command else one
        for one in named.skipped
    ]
    return private


def _name_acls(top: str, reasons: Mapping[str, str]) -> KeptFile:
    first, *others = sorted(reasons)
    text = f"{first} {reasons[first]}."
    if others:
        text += f" The same holds for {join_some(others)}."
    return KeptFile(escape_non_utf8(top), escape_non_utf8(text))


def _below(top: str, paths: Iterable[str]) -> list[str]:
    return [path for path in paths if is_within(path, top)]


def _iter_files(search: ReferenceSearch, top: str) -> Iterator[str]:
    index = search.graph.index
    return (path for directory in index.walk(top) for path in index.files.get(directory, ()))


def _divide(denied: Iterable[DeniedFile], tops: Set[str]) -> tuple[list[DeniedFile], list[DeniedFile]]:
    """Of the files that need only access, return those below a named directory, and the others."""
    in_trees: list[DeniedFile] = []
    single: list[DeniedFile] = []
    for file in denied:
        if file.needs_only_access:
            group = single if tops.isdisjoint(iter_parents(file.stat.filename)) else in_trees
            group.append(file)
    return in_trees, single


def _list_unneeded(result: SearchResult) -> set[str]:
    """Return the files that nothing but a mode or a hard link keeps. To replace one name changes no other.

    Every root file system has unreadable files, such as `shadow`.
    """
    denied = (file.stat.filename for file in result.denied if not file.other_reason)
    immutable = {file.stat.filename for file in result.denied if file.denial.kind is DenialKind.ATTRIBUTE}
    return {*(file.stat.filename for file in result.unused), *denied, *result.linked} - immutable


def _describe_denied(
    named: SearchResult, tops: Set[str], in_trees: Iterable[DeniedFile], safe: Mapping[str, Sequence[str]]
) -> None:
    """Only the answer gets a command for a directory. In the journal, it would outlast the check that it is safe."""
    folded = {file.stat.filename for file in in_trees}
    rows: dict[str, KeptFile] = {}
    for file in named.denied:
        path = file.stat.filename
        denial = file.denial
        if denial.kind is DenialKind.FILE and not tops.isdisjoint(iter_parents(path)):
            denial = PRIVATE_FILE  # Whoever names a tree has not chosen to disclose this file.
        is_private = denial is PRIVATE_FILE
        reason = denial.text if file.is_unwritable or is_private else file.remedy
        if file.other_reason is None:
            named.failed.append(FailedRemoval(file.stat, reason))
        if file.is_unwritable and path not in folded:
            refusal = Message(t"{reason}. Only root can remove it: that directory may have needed files")
            parent = parent_of(path)
            owner = named.references.store_owner
            reason = warn_of_exposed(denial, file.remedy, safe[parent], owner) if parent in safe else refusal
        name = escape_non_utf8(path)
        row = KeptFile.of(name, file.other_reason or reason, file.stat.allocated, failed=file.other_reason is None)
        rows[name] = replace(row, unwritable=path in folded or UNSET, private=is_private or UNSET)
    named.kept = [rows.get(file.filename, file) for file in named.kept]


def _find_in_search(search: ReferenceSearch, top: str, unneeded: Set[str], *, overrule: bool) -> _Keepers:
    graph = search.graph

    def is_needed(path: str) -> bool:
        mark = graph.marks.find(path)
        if mark and not (mark.cause and overrule):
            return True
        return search.explain_released(path, is_overruled=overrule) is not None

    keepers = {path: "stays" for path in _iter_files(search, top) if path not in unneeded}
    marked = [*graph.marks.paths, *graph.former_marks.paths]
    keepers |= {path: "is referenced" for path in (top, *_below(top, marked)) if is_needed(path)}
    # A path through a link marks only its target.
    for target, links in graph.index.links.items():
        inner = _below(top, links) if target in graph.index.subdirectories and not is_within(target, top) else ()
        if inner and any(map(is_needed, (target, *_below(target, marked)))):
            keepers |= dict.fromkeys(inner, "is a link to referenced files")
    unknown = set(search.list_unscanned()).difference(search.scan.denied)
    keepers |= dict.fromkeys(_below(top, unknown), "was not scanned")
    return keepers | dict.fromkeys(_below(top, search.scan.mounts), "is a mount point")


def _find_host_entries(search: ReferenceSearch, top: str, *, overrule: bool) -> _Keepers:
    """Return what this head exports, mounts or links to. A plan can show and overrule only an entry that has files."""
    index = search.graph.index
    keepers: _Keepers = {}
    for entry in search.of_host.entries:
        targets = index.follow_links(entry.path)
        if overrule and any(index.is_file(path) or any(_iter_files(search, path)) for path in targets):
            continue
        place = f"{entry.file}:{entry.line}" if entry.line else entry.file
        keepers |= dict.fromkeys(_below(top, (entry.path, *targets)), f"is named by {place}")
    return keepers


def _refuse(top: str, keepers: _Keepers, denied: Collection[DeniedFile], *, overrule: bool) -> list[KeptFile]:
    """Say why there is no command, and name the subtrees that are wholly unused."""
    files = [file.stat for file in denied if is_within(file.stat.filename, top)]
    if not files:
        return []
    mixed = {path for keeper in keepers for path in (keeper, *iter_parents(keeper))}
    whole = [file for file in files if parent_of(file.filename) not in mixed]
    whole = [file for file in whole if keepers.keys().isdisjoint(iter_parents(file.filename))]
    subtrees = add_up_trees(whole, {path for file in whole for path in iter_parents(file.filename)} - mixed)
    name = escape_non_utf8(top)
    example = min(keepers)
    cause = f"{escape_non_utf8(example)} {keepers[example]}"
    text = Message(t"Do not open {name} to the agent: {cause}, and the store's group could then replace it.")
    if not subtrees:
        return [KeptFile.of(name, Message(t"{text} No directory below it is known to be wholly unused."))]
    sizes = join_some([f"{tree.directory} ({format_bytes(tree.bytes)})" for tree in subtrees], _MAX_SUBTREES)
    options = ("--overrule", "--dry-run") if overrule else ("--recursive",)
    removal = ctl("files", "rm", *options, *operands(subtrees[0].directory))
    return [KeptFile.of(name, Message(t"{text} Wholly unused: {sizes}. To remove the largest: {removal}"))]
