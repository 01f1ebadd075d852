"""What a search saves of its graph, for the next search and for the other heads. Pure."""

from collections.abc import Container
from typing import NamedTuple
from urllib.parse import quote, unquote

from agent.files.references.graph import HOST_FILE, TEXT_FILE, Graph, Origin, Source
from agent.files.references.match.layout import MAX_SMALL_TREE, Layout
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.texts.memory import KnownText
from agent.files.references.words.scanner import demote_words
from agent.records.file_references import DIRECTORY_SUFFIX, is_text


class NamedByTexts(NamedTuple):
    """The files and directories that texts name. One that loses its reference becomes a former root."""

    certain: set[str]
    guessed: set[str]


def list_named_by_texts(graph: Graph, absent: Container[str]) -> NamedByTexts:
    """Return the names as they are saved: a directory has a suffix, and a path that is not UTF-8 is percent-encoded."""
    named = NamedByTexts(certain=set(), guessed=set())
    for path, mark in graph.marks.paths.items():
        if not mark.source.file:
            continue
        name = path if is_text(path) else quote(path, errors="surrogateescape")
        names = named.guessed if mark.cause else named.certain
        if path in graph.index.subdirectories:
            names.add(name + DIRECTORY_SUFFIX)
        elif path in absent or graph.index.files_named(path):
            names.add(name)
    return named


def is_in_store(index: StoreIndex, name: str) -> bool:
    """Return whether the scan has a file at or below a name of `list_named_by_texts`."""
    written = name.removesuffix(DIRECTORY_SUFFIX)
    paths = {written, unquote(written, errors="surrogateescape")}
    return any(index.files_named(path) or any(map(index.files.get, index.walk(path))) for path in paths)


def list_own_texts(graph: Graph, shared: set[Source], layout: Layout) -> list[KnownText]:
    """Return this head's texts. `shared` are the roots that all heads have."""
    private = _find_private_texts(graph, shared, layout)
    known = []
    for path, texts in sorted(graph.texts.items()):
        for text in texts:
            if text.head:
                continue
            is_root = text in private
            # As a root on another head, a weak text would have certain paths.
            scan = demote_words(text.scan) if text.is_weak and is_root else text.scan
            aliases = tuple(graph.index.aliases_of(path)[1:])
            is_remembered = text.origin is Origin.REMEMBERED
            known.append(KnownText(path, scan, "", aliases, is_root=is_root, is_remembered=is_remembered))
    return known


def _find_private_texts(graph: Graph, shared: set[Source], layout: Layout) -> set[Source]:
    """Return the texts that another head must take as roots, because it cannot know what leads to them."""
    # What a host file leads to is no root elsewhere: there, its guesses would become certain.
    own_roots = [root for root, referrer in graph.roots.items() if referrer.kind not in (TEXT_FILE, HOST_FILE)]
    # A head that lacks a root file system knows only these files of it, and reads them only as a small tree.
    has_large_rootfs = layout.has_rootfs and sum(map(layout.is_in_rootfs, graph.texts)) > MAX_SMALL_TREE
    if not graph.texts or (shared.issuperset(own_roots) and not has_large_rootfs):
        return set()
    reached = graph.mark(own_roots).texts
    private = reached.keys() - graph.mark(shared).texts.keys()
    if has_large_rootfs:
        private.update(text for text in reached if text.is_weak)
    return private
