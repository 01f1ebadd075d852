"""Checks that what a boot configuration names is there: the file of its image, and what its URLs lead to.

`missing_files.py` checks the fields `filename`, and that its image exists. This check needs no scan of the store.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import join_some
from agent.base.text.forms import normalize_uid
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import Finding, failed, warning
from agent.files.file_store import FileStore, PathStatus
from agent.files.objects.filename_fields import describes_file, iter_filename_fields, list_suffixes
from agent.files.objects.links import StoredObject, Target, iter_links, label
from agent.files.objects.object_urls import parse_file_url
from agent.files.paths import escape_non_utf8
from agent.files.references.boot_urls import BootUrls, list_boot_urls
from agent.files.references.graph_builder import list_unread
from agent.files.references.match.named_path import match_path
from agent.files.references.service import References
from agent.files.wire import UnreadText
from agent.records.record import Kind

CHECK = "needs of boot configurations"
_MAX_RESTORED = 20
"""Names in one recommended command. The finding then has the next ones."""
_NOUNS: dict[str, str] = {Kind.IMAGE: "image", Kind.REPO: "repository", Kind.BOOTCONFIG: "boot configuration"}


class Lack(NamedTuple):
    """Something that a boot configuration names, in a field or through the text file `text`, and that is not there."""

    bootconfig: str
    what: str
    problem: str
    text: str | None = None


class BootNeeds:
    """The check. `root` is the directory of the store."""

    def __init__(self, store: FileStore, references: References, root: Path, is_witness: Callable[[], bool]) -> None:
        self._store = store
        self._references = references
        self._root = root
        self._is_witness = is_witness

    async def examine(self) -> DoctorCheckResult:
        """Return the findings."""
        if self._is_witness():
            return DoctorCheckResult([])
        try:
            walk, objects = await self._references.walk_booted()
            hosts = self._references.list_hosts()
            urls = await asyncio.to_thread(list_boot_urls, walk.graph, objects, hosts, walk.outside)
            trashed = await self._find_trashed(objects)
            lacks = await self._find_lacking_files(urls, objects)
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)  # The finding about the file store has the reason.
        empty, of_objects = await asyncio.to_thread(_find_lacking_objects, urls, objects)
        unread = [text for text in list_unread(walk) if text.head is None]
        findings = [*check_needs(empty, [*of_objects, *lacks]), *check_trashed(trashed), *check_unread_texts(unread)]
        return DoctorCheckResult(findings, is_complete=walk.is_complete)

    async def _find_trashed(self, objects: Sequence[StoredObject]) -> list[Lack]:
        """Return what the last search found to be overruled although a URL needs it, if it is still in the trash."""
        bootconfigs = {label(one) for one in objects if one.kind == Kind.BOOTCONFIG}
        targets = [one for one in self._references.overruled_targets if one.bootconfig in bootconfigs]
        if not targets:
            return []
        back = await self._store.stat_paths(sorted({file for target in targets for file in target.paths.values()}))
        targets = [target for target in targets if back.keys().isdisjoint(target.paths.values())]
        in_trash = {file.filename for file in await self._store.list_trash()} if targets else set()
        return [
            Lack(target.bootconfig, path, "is in the trash", target.text)
            for target in targets
            for path, file in target.paths.items()
            if file in in_trash
        ]

    async def _find_lacking_files(self, urls: BootUrls, objects: Sequence[StoredObject]) -> list[Lack]:
        """Find the URLs that lead into the store, and to no file there."""
        users = {url.path.rstrip("/"): user for url, user in urls.items() if url.may_be_here}
        if not users:
            return []
        # The index of the walk would not do: it also has the texts that are gone, and those of other heads.
        found = await self._store.stat_paths(sorted({path for url in users for path in list_suffixes(url)}))
        dead = await asyncio.to_thread(_find_dead_urls, list(users), found, self._root, objects)
        return [Lack(users[url][0], name, "is not in this head's store", users[url][1]) for url, name in dead.items()]


def _find_dead_urls(
    urls: Sequence[str], found: Mapping[str, PathStatus], root: Path, objects: Sequence[StoredObject]
) -> dict[str, str]:
    """Return the URLs that lead into the store and to no file, each with the path that it has there.

    Such a URL begins with the store's path, with the last part of that, or like another URL that leads to a file.
    """
    served = set[str]()
    for url in urls:
        first, _, rest = url.removeprefix("/").partition("/")  # A longer prefix may lead to a mere namesake.
        prefix = f"/{first}/"
        if prefix not in served and rest in found and found[rest].size and match_path(url, found, root.name) == rest:
            served.add(prefix)
    prefixes = sorted({f"{root}/", f"/{root.name}/", *served}, key=len, reverse=True)
    dead = {}
    for url in urls:
        name = next((url.removeprefix(prefix) for prefix in prefixes if url.startswith(prefix)), None)
        if not name or name in found or parse_file_url(url):
            continue
        # A match that is shorter than the name is a namesake in another directory.
        if len(match_path(url, found, root.name) or "") < len(name):
            dead[url] = name
    if not dead:
        return {}
    recorded = {use.filename for use in iter_filename_fields(objects, root)}  # These have a finding of their own.
    return {url: name for url, name in dead.items() if recorded.isdisjoint((name, url.lstrip("/")))}


def _find_lacking_objects(urls: BootUrls, objects: Sequence[StoredObject]) -> tuple[list[Lack], list[Lack]]:
    """Return the empty objects that boot configurations name, and what is lacking behind URLs of objects."""
    by_target: dict[Target, list[StoredObject]] = {}
    for one in objects:
        for key in filter(None, (one.uid, one.name)):
            by_target.setdefault((one.kind, key), []).append(one)
    links, empty, lacks = list(iter_links(objects)), [], []
    for link in links:
        found = by_target.get(link.resolve(by_target), [])
        bodies = [one.body for one in found]
        if found and not any(describes_file(body) or body.get("urls") or body.get("mirrors") for body in bodies):
            empty.append(Lack(label(link.bootconfig), f"{_NOUNS[link.target[0]]} {label(found[0])}", "has no file"))
    reported = {
        link.target for link in links if link.target[0] == Kind.IMAGE or link.resolve(by_target) not in by_target
    }
    for url, (user, text) in urls.items():
        if (named := parse_file_url(url.path)) and (named.kind, named.key) not in reported:
            found = by_target.get((named.kind, named.key)) or by_target.get((named.kind, normalize_uid(named.key)), [])
            is_tree = named.kind == Kind.REPO and named.file == "content"  # The platform serves it from the ISO.
            if not any(is_tree or one.body.get(named.file) for one in found):
                problem = f"has no {named.file}" if found else "does not exist"
                lacks.append(Lack(user, f"{_NOUNS[named.kind]} {named.key}", problem, text))
    return empty, lacks


def check_needs(empty: Sequence[Lack], behind_urls: Sequence[Lack]) -> list[Finding]:
    """Report booted objects without a file, and URLs that lead to nothing. A URL may be that of another server."""
    findings = []
    if empty:
        todo = Message(t"give it a file, or change the boot configuration. See: {ctl('bootconfigs')}")
        detail, items = _describe(empty)
        findings.append(failed(CHECK, "objects", detail, todo, cause="object-without-file", items=items))
    if behind_urls:
        todo = Message(t"correct the URL, or put back what it names. Removed files are in: {ctl('files', 'trash')}")
        detail, items = _describe(behind_urls)
        findings.append(warning(CHECK, "URLs", detail, todo, cause="url-leads-nowhere", items=items))
    return findings


def check_trashed(lacks: Sequence[Lack]) -> list[Finding]:
    """Report overruled files without which a URL of a boot configuration can lead to nothing in the store."""
    if not lacks:
        return []
    paths = sorted({escape_non_utf8(lack.what) for lack in lacks})[:_MAX_RESTORED]
    restore = ctl("files", "restore", *operands(*paths))
    todo = Message(t"no other file fits the URL. Unless it leads out of the store, run `{restore}`")
    detail, items = _describe(lacks)
    return [warning(CHECK, "trash", detail, todo, cause="url-target-in-trash", items=items, command=restore)]


def check_unread_texts(unread: Sequence[UnreadText]) -> list[Finding]:
    """Report the text files that are needed, and whose references are not known."""
    if not unread:
        return []
    detail = join_some([f"{text.filename} {text.explanation}" for text in unread])
    show = ctl("files", "references", *operands(unread[0].filename))
    todo = Message(
        t"correct it, or remove the reference to it. Until then only the files that it last named are kept. See: {show}"
    )
    items = [text.filename for text in unread]
    return [warning(CHECK, "text files", detail, todo, cause="text-not-read", items=items)]


def _describe(lacks: Sequence[Lack]) -> tuple[str, list[str]]:
    sentences = {
        f"{one.bootconfig} names {one.what}{f' in {one.text}' if one.text else ''}, which {one.problem}"
        for one in lacks
    }
    items = {escape_non_utf8(f"{one.bootconfig}: {one.what}") for one in lacks}
    return escape_non_utf8(join_some(sorted(sentences))), sorted(items)
