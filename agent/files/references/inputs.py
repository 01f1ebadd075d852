"""What a search reads before it follows the texts, and the index of the store that it makes of that. Pure."""

from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

from agent.base.text.advice import Text
from agent.files.file_store import ScanResult
from agent.files.objects.links import StoredObject
from agent.files.references.graph import Source
from agent.files.references.links import KnownLinks
from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.layout import Layout
from agent.files.references.match.store_index import StoreIndex, name_of
from agent.files.references.match.unsearched import Unsearched
from agent.files.references.roots.configured import find_unsearched
from agent.files.references.roots.field_scans import FieldScans
from agent.files.references.roots.fields import ObjectKey, key_of, scan_objects
from agent.files.references.roots.host_files import HostReferences
from agent.files.references.texts.other_heads import Hosts
from agent.files.wire import FileReferrer
from agent.records.file_references import normalize_path
from agent.records.record import Record


class Inputs(NamedTuple):
    """What a search has read before it follows the texts."""

    scan: ScanResult
    incomplete: Collection[str]
    """The directories of which the scan has only some files."""
    absent: Collection[str]
    """Paths that count as files of the store, such as those in the trash."""
    links: KnownLinks
    released: Mapping[str, Text]
    """The names that objects had a short time ago, each with the reason why it still counts."""
    objects: Sequence[StoredObject]
    keep: KeepPatterns | None
    unsearched: KeepPatterns | None
    hosts: Hosts
    min_age: float
    of_host: HostReferences


class Fields(NamedTuple):
    """The fields of the objects, as roots of the graph."""

    roots: dict[Source, FileReferrer]
    by_object: dict[ObjectKey, list[Source]]
    shared: set[Source]
    """Those that all heads have, because they are in the agent's database."""


@dataclass(frozen=True)
class IndexedStore:
    """Where a walk starts. The walk adds the paths that it finds to `index`."""

    fields: Fields
    index: StoreIndex
    layout: Layout
    unscanned: Set[str]
    """The links that lead out of the store, and the directories that the scan has left out."""


def index_store(inputs: Inputs, field_scans: FieldScans) -> IndexedStore:
    """Find the words of the fields, and index the scan. `field_scans` forgets the fields that are gone."""
    fields = _scan_fields(inputs.objects, field_scans)
    field_scans.retain(root.scan for root in fields.roots)
    outward_links = set(inputs.scan.symlinks).difference(*inputs.links.by_target.values())
    index = _make_index(inputs, fields.roots, outward_links)
    unscanned = outward_links.union(inputs.incomplete, (directory.filename for directory in inputs.scan.skipped))
    return IndexedStore(fields, index, _make_layout(index, inputs.unsearched), unscanned)


def _scan_fields(objects: Iterable[StoredObject], field_scans: FieldScans) -> Fields:
    fields = Fields(roots={}, by_object={}, shared=set())
    for stored_object, root, referrer in scan_objects(objects, field_scans):
        fields.roots[root] = referrer
        fields.by_object.setdefault(key_of(stored_object), []).append(root)
        if isinstance(stored_object, Record):
            fields.shared.add(root)
    return fields


def _make_index(inputs: Inputs, roots: Mapping[Source, FileReferrer], outward_links: Iterable[str]) -> StoreIndex:
    """A file that a field names counts also where this head lacks it: a text may name it too."""
    scan = inputs.scan
    words = {word.path for root in roots for line in root.scan.lines for word in line}
    # The scan has a hidden file only because the records name it. It must never become unused.
    listed = (path for path in scan.referenced if path in words or not name_of(path).startswith("."))
    index = StoreIndex(chain(scan.unreferenced, listed), inputs.links.by_target, inputs.links.current)
    for directory in inputs.incomplete:
        index.add_directory(directory)
    named = (normalize_path(referrer.filename) for referrer in roots.values() if referrer.filename)
    for path in chain(outward_links, inputs.absent, named):
        if path.strip(".") and not path.startswith("/"):
            for place in index.follow_links(path):
                index.add(place)
    return index


def _make_layout(index: StoreIndex, unsearched: KeepPatterns | None) -> Layout:
    if unsearched is None:
        return Layout(index)
    patterns = unsearched.strict.prefer_whole_names(index.iter_paths())
    return Layout(index, Unsearched(find_unsearched(index, patterns), patterns))
