"""Describes the files that only guesses keep: each with its reason, and in groups by guess."""

import asyncio
import heapq
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence, Set
from functools import cache
from itertools import islice, zip_longest
from typing import NamedTuple

from msgspec.structs import replace

from agent.files.batches import batches
from agent.files.file_store import FileStore
from agent.files.objects.filename_fields import is_free_text
from agent.files.paths import escape_non_utf8, unescape_non_utf8
from agent.files.references.graph import Graph, Mark, Origin, Source
from agent.files.references.match.store_index import iter_parents
from agent.files.references.words.checksums import iter_signed_files
from agent.files.unused.directories import is_named
from agent.files.wire import KeptFile, KeptGroup, OverruledReference

MAX_KEPT_LISTED = 1000
"""The number of kept files that an answer lists, and of their groups."""
MAX_MEASURED = 20_000
"""Files whose sizes are added up. To measure a whole mirror would take longer than the search."""
_MAX_TRIED = 20
"""The largest groups, for which the search tests whether overruling would remove the first file."""

ListRemovable = Callable[[Sequence[str]], Awaitable[Set[str]]]
"""Returns those files that nothing but a guess keeps."""


class GuessedFiles(NamedTuple):
    """`listed` has the first of the `total` files."""

    listed: Sequence[KeptFile] = ()
    groups: Sequence[KeptGroup] = ()
    total: int = 0


async def describe_guessed(
    store: FileStore, graph: Graph, guessed: Mapping[Mark, Sequence[str]], list_removable: ListRemovable
) -> GuessedFiles:
    """Measure and describe the files that each guess keeps."""
    guessed = await asyncio.to_thread(_merge_descriptions, graph, guessed)
    first = await asyncio.to_thread(select_listed, guessed)
    measured = await asyncio.to_thread(_select_measured, guessed)
    sizes: dict[str, int] = {}
    for batch in batches({*(name for name, _ in first), *(name for cause in measured for name in guessed[cause])}):
        sizes |= {file.filename: file.allocated for file in await store.stat_files(sorted(batch))}

    def describe() -> GuessedFiles:
        groups = []
        for cause, files in guessed.items():
            size = sum(sizes.get(name, 0) for name in files) if cause in measured else None
            word, name = escape_non_utf8(cause.spelling), escape_non_utf8(min(files))
            place, reason = _place_of(graph, cause), _explain(graph, cause)
            largest = None
            if cause in measured:
                largest = escape_non_utf8(min(files, key=lambda path: (-sizes.get(path, 0), path)))
            head = cause.source.head or None
            groups.append(KeptGroup(word, place, reason, len(files), size, name, head, largest=largest))
        groups.sort(key=lambda group: (group.bytes is not None, -(group.bytes or group.files), group.first))
        listed = [describe_file(graph, name, cause, sizes.get(name)) for name, cause in first]
        return GuessedFiles(listed, groups[:MAX_KEPT_LISTED], sum(group.files for group in groups))

    described = await asyncio.to_thread(describe)
    groups = list(described.groups)
    tried = [unescape_non_utf8(group.first) for group in groups[:_MAX_TRIED]]
    removable = await list_removable(tried)
    for number, filename in enumerate(tried):
        if filename in removable:
            name = _find_guessed_path(graph, filename) if groups[number].files > 1 else filename
            groups[number] = replace(groups[number], overrule=escape_non_utf8(name))
    return described._replace(groups=groups)


def _find_guessed_path(graph: Graph, filename: str) -> str:
    """Return the directory that the guess names, or the file if the guess names that."""
    mark = graph.marks.find(filename)
    cause = mark and graph.marks.find_cause(filename, mark)
    parents = [path for path in iter_parents(filename) if path]
    return next((path for edge in (cause, mark) for path in parents if graph.marks.paths.get(path) is edge), filename)


def describe_file(graph: Graph, filename: str, cause: Mark, size: int | None = None) -> KeptFile:
    """Describe a file that a guess keeps."""
    kept = KeptFile(escape_non_utf8(filename), _explain(graph, cause), size)
    if cause.source.file:
        return kept
    field = graph.roots[cause.source]
    return replace(kept, kind=field.kind, uid=field.uid, name=field.name, field=field.field)


class OverruledReferences(NamedTuple):
    """`listed` has the first of the `total` references."""

    listed: Sequence[OverruledReference] = ()
    total: int = 0


def describe_overruled(graph: Graph, filenames: Iterable[str], directories: Set[str]) -> OverruledReferences:
    """Return every reference to these files. Their marks have only the first, and a later one may be right.

    The texts that go too are left out, and so are the hidden texts of `directories` that only guesses lead to.
    """
    removed = set(filenames)
    if not removed:
        return OverruledReferences()
    guessed_texts = (source.path for source, mark in graph.marks.texts.items() if mark and mark.cause)
    hidden = {path for path in guessed_texts if "/." in path and is_named(directories, path)}
    # A word that names only such a hidden text may be all that keeps the files.
    examples = dict.fromkeys(hidden, min(removed)) | _find_paths_to(graph, removed)
    for path in hidden:
        for parent in iter_parents(path):
            examples.setdefault(parent, examples[path])
    find_example = cache(lambda paths: min((examples[path] for path in paths if path in examples), default=None))
    by_word: dict[str, dict[OverruledReference, None]] = {}
    for source in graph.marks.texts:
        if not source.head and (source.path in removed or source.path in hidden):
            continue
        for line, match in source.edges:
            if example := find_example(match.paths):
                word = escape_non_utf8(match.quote)
                place = _place_of(graph, Mark(source, line, match.quote, is_guess=True, before=None))
                reference = OverruledReference(word, place, escape_non_utf8(example), source.head or None)
                by_word.setdefault(word, {})[reference] = None
    # In turns, so that a word which a thousand nodes repeat hides no other.
    in_turns = (one for turn in zip_longest(*by_word.values()) for one in turn if one is not None)
    return OverruledReferences(list(islice(in_turns, MAX_KEPT_LISTED)), sum(map(len, by_word.values())))


def _find_paths_to(graph: Graph, filenames: Iterable[str]) -> dict[str, str]:
    """Return each path that keeps one of these files if a word names it, with the first such file."""
    examples: dict[str, str] = {}
    for filename in sorted(filenames):
        for kept_with in (filename, *graph.checksum_lists.get(filename, ())):
            for path in (*iter_signed_files(kept_with), *iter_parents(kept_with)):
                examples.setdefault(path, filename)
    known = 0
    while known < len(examples):  # A directory leads to the targets of its links, which may have further links.
        known = len(examples)
        for directory, targets in graph.implied.items():
            if reached := targets & examples.keys():
                examples.setdefault(directory, examples[min(reached)])
    return examples


def _merge_descriptions(graph: Graph, guessed: Mapping[Mark, Sequence[str]]) -> dict[Mark, list[str]]:
    """All words of one description are one guess, without a word."""
    causes: dict[Source, Mark] = {}
    merged: dict[Mark, list[str]] = {}
    for cause, files in guessed.items():
        whole = Mark(cause.source, 0, "", is_guess=True, before=None)
        key = causes.setdefault(cause.source, whole) if _is_description(graph, cause.source) else cause
        merged.setdefault(key, []).extend(files)
    return merged


def _is_description(graph: Graph, source: Source) -> bool:
    return not source.file and is_free_text(graph.roots[source].field)


def select_listed(groups: Mapping[Mark, Sequence[str]]) -> list[tuple[str, Mark]]:
    """Return the files that an answer lists. A large group must not hide the small ones."""
    first: list[tuple[str, Mark]] = []
    for mark in sorted(groups, key=lambda mark: len(groups[mark])):
        first += [(name, mark) for name in heapq.nsmallest(MAX_KEPT_LISTED - len(first), groups[mark])]
    return first


def _select_measured(guessed: Mapping[Mark, Sequence[str]]) -> set[Mark]:
    """Return the groups to measure, the small ones first."""
    measured = set[Mark]()
    count = 0
    for cause in sorted(guessed, key=lambda cause: len(guessed[cause])):
        count += len(guessed[cause])
        if count <= MAX_MEASURED:
            measured.add(cause)
    return measured


def _place_of(graph: Graph, cause: Mark) -> str:
    if cause.source.file:
        file = escape_non_utf8(cause.source.file)
        return f"{file}:{cause.line}" if cause.line else file
    field = graph.roots[cause.source]
    return f"the field {field.field} of {field.kind} {field.name or field.uid}"


def _explain(graph: Graph, cause: Mark) -> str:
    verb = "only text keeps it:" if _is_description(graph, cause.source) else "may be meant by"
    return f"{verb} {name_guess(graph, cause)}"


def name_root(graph: Graph, mark: Mark) -> str:
    """Return the object at which the way to a mark begins, such as `bootconfig install`, and the last text's line."""
    root = graph.root_of(mark)
    name = f"{root.kind} {root.name or root.uid}"
    if not mark.source.path:
        return name
    where = " on another head" if mark.source.head else ""
    return f"{name} through {_place_of(graph, mark)}{where}"


def name_guess(graph: Graph, cause: Mark) -> str:
    """Return the word of a guess and its place."""
    source = cause.source
    place = _place_of(graph, cause)
    if _is_description(graph, source):
        return place
    where = " on another head" if source.head else ""
    when = ", when that was last read" if source.origin is Origin.REMEMBERED else ""
    return f'"{escape_non_utf8(cause.spelling)}" in {place}{where}{when}'
