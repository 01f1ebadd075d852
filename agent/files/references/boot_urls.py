"""The URLs on heads that boot configurations use, and those that only an overruled file can satisfy. Pure."""

from collections.abc import Collection, Container, Iterator, Sequence, Set
from typing import NamedTuple

from agent.files.objects.links import StoredObject, iter_links, label
from agent.files.objects.object_urls import parse_file_url
from agent.files.paths import unescape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.references.graph import Graph, Origin
from agent.files.references.match.hosts import may_be_head, shorten_host
from agent.files.references.match.store_index import StoreIndex, iter_parents, name_of
from agent.files.references.texts.other_heads import Hosts
from agent.records.record import Kind


class OverruledTarget(NamedTuple):
    """All that a URL can mean was removed with `--overrule`. It may have been restored since."""

    bootconfig: str
    text: str | None
    paths: dict[str, str]
    """The files and directories with the URL's last part as their name, each with one file that stands for it."""


class BootUrl(NamedTuple):
    """A URL on a head. One that certainly leads to another head is not about this head's store."""

    path: str
    may_be_here: bool


BootUrls = dict[BootUrl, tuple[str, str | None]]
"""Each with the first boot configuration and text file that has it."""


def list_boot_urls(
    graph: Graph, objects: Sequence[StoredObject], hosts: Hosts, outside: Container[str] = ()
) -> BootUrls:
    """Return the URLs in the boot configurations, in the `urls` of their repositories, and in their text files.

    The texts in `outside` are left out.
    """
    users = {link.target: label(link.bootconfig) for link in iter_links(objects)}
    urls = BootUrls()
    for source, mark in graph.marks.texts.items():
        root = graph.root_of(mark) if mark else graph.roots[source]
        user = root.name or root.uid if root.kind == Kind.BOOTCONFIG else None
        if root.kind == Kind.REPO and root.field.startswith("urls"):
            user = users.get((root.kind, root.uid)) or users.get((root.kind, root.name or ""))
        if user is None or source.head or source.origin is Origin.REMEMBERED or source.path in outside:
            continue
        for word in (word for line in source.scan.lines for word in line if word.is_whole_url):
            if word.is_secret and "?" in word.text:  # Its query was percent-encoded, and a finding quotes the path.
                continue
            host = word.host or ""
            if may_be_head(host, hosts.own | hosts.others):
                may_be_here = shorten_host(host) in hosts.own or shorten_host(host) not in hosts.others
                urls.setdefault(BootUrl(unescape_non_utf8(word.text), may_be_here), (user, source.path or None))
    return urls


def find_overruled_targets(
    graph: Graph, objects: Sequence[StoredObject], hosts: Hosts, overruled: Collection[str]
) -> list[OverruledTarget]:
    """A web server can map a URL to any directory, so any other file or directory of that name may satisfy it."""
    if not overruled:
        return []
    removed = set(map(unescape_non_utf8, overruled))
    urls = list_boot_urls(graph, objects, hosts).items()
    users = {
        name_of(url.path.rstrip("/")): user for url, user in urls if url.may_be_here and not parse_file_url(url.path)
    }
    candidates: dict[str, dict[str, str]] = {}
    for file in sorted(removed):
        checkpoint(file)
        for path in filter(None, (file, *iter_parents(file))):
            for name in users.keys() & map(name_of, (path, *graph.index.links.get(path, ()))):
                candidates.setdefault(name, {}).setdefault(path, file)
    remaining = set(_find_remaining(graph.index, candidates.keys(), removed)) if candidates else set()
    return [OverruledTarget(*users[name], paths) for name, paths in candidates.items() if name not in remaining]


def _find_remaining(index: StoreIndex, names: Set[str], removed: Set[str]) -> Iterator[str]:
    """Yield those names that a file has which was not removed, or a directory or a link that leads to such a file."""
    for directory, files in index.files.items():
        checkpoint(f"{directory}/")
        yield from names & {name_of(file) for file in files if file not in removed}
    for name in names:
        for path in (target for named in index.by_name.get(name, ()) for target in index.follow_links(named)):
            below = (file for directory in index.walk(path) for file in index.files.get(directory, ()))
            if any(file not in removed for file in below) or path in set(index.files_named(path)) - removed:
                yield name
