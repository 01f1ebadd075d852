"""Links between objects, above all from boot configurations to the images and repositories that they boot."""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from agent.base.text.forms import normalize_uid
from agent.files.objects.link_targets import iter_link_targets
from agent.records.file_references import iter_texts
from agent.records.record import Kind, RecordFinding

NOUNS: dict[str, str] = {Kind.IMAGE: "image", Kind.REPO: "repository"}
"""The kinds to which a link can lead."""

Target = tuple[str, str]
"""A kind, and the uid or the name of an object."""

LINK_FIELDS: dict[str, dict[str, str]] = {
    Kind.IMAGE: {"parent": Kind.IMAGE},
    Kind.BOOTCONFIG: {"image": Kind.IMAGE, "repo": Kind.REPO},
}
"""For each kind, the fields whose value is the uid or the name of an object, with the kind of that object."""


class StoredObject(Protocol):
    """An object that can refer to files: a `Record`, or an object of the platform, which has more kinds."""

    @property
    def kind(self) -> str:
        """A kind in the singular, such as `image`."""

    @property
    def uid(self) -> str:
        """The uid."""

    @property
    def name(self) -> str | None:
        """The name, if it has one."""

    @property
    def body(self) -> dict[str, Any]:
        """The fields."""


class Link(NamedTuple):
    """A field of a boot configuration that names an image or a repository."""

    bootconfig: StoredObject
    field: str
    target: Target

    @property
    def path(self) -> str:
        """The target as `kind/key`. A source that holds the target's files lists this among its released names."""
        return "/".join(self.target)

    def resolve(self, existing: Container[Target]) -> Target:
        """Return the target as a request finds it. A name wins over a uid in capitals or with dashes."""
        return self.target if self.target in existing else (self.target[0], normalize_uid(self.target[1]))


def iter_links(objects: Iterable[StoredObject]) -> Iterator[Link]:
    """Yield the fields `image` and `repo` of the boot configurations, and such URLs in their command lines."""
    for record in objects:
        if record.kind == Kind.BOOTCONFIG:
            yield from (Link(record, field, target) for field, target in iter_link_targets(record.body))


def targets_of(record: StoredObject) -> list[Target]:
    """Return what a link to this object can have as its target."""
    return [(record.kind, key) for key in (record.uid, record.name) if key and record.kind in NOUNS]


def pin_links(kind: str, body: dict[str, Any], uids: Mapping[Target, str]) -> dict[str, Any]:
    """Return the body with a uid in each link field that has one of the names in `uids`. A uid survives a rename.

    A URL in a text is left alone: it may lead to another server, which does not know the uid.
    """
    pinned = dict(body)
    for field, target_kind in LINK_FIELDS.get(kind, {}).items():
        if isinstance(key := body.get(field), str):
            pinned[field] = uids.get((target_kind, key.strip()), key)
    return pinned


def find_broken_links(objects: Sequence[StoredObject]) -> list[Link]:
    """Return the links to objects that do not exist."""
    existing = {target for record in objects for target in targets_of(record)}
    return [link for link in iter_links(objects) if link.resolve(existing) not in existing]


def find_links_without_file(objects: Sequence[StoredObject]) -> list[Link]:
    """Return the links to objects that do not exist, or that have no file."""
    by_target = {target: record for record in objects for target in targets_of(record)}
    return [
        link._replace(target=spelling)  # What is gone may have had either.
        for link in iter_links(objects)
        if (target := link.resolve(by_target)) not in by_target or not has_file(by_target[target].body)
        for spelling in dict.fromkeys((link.target, target))
    ]


def label(record: StoredObject) -> str:
    """Return the name of an object, or else its uid."""
    return record.name or record.uid


def to_finding(link: Link) -> RecordFinding:
    """Describe a broken link."""
    kind, key = link.target
    return RecordFinding(Kind.BOOTCONFIG, link.bootconfig.uid, link.field, key, f"there is no such {NOUNS[kind]}")


def hold_reason(link: Link) -> str:
    """Return why a former file of the link's target is still needed."""
    kind, key = link.target
    return f"was a file of {NOUNS[kind]} {key}, which boot configuration {label(link.bootconfig)} still names"


def has_file(body: dict[str, Any]) -> bool:
    """Return whether an object has a field `filename`."""
    return any(is_file for _, _, is_file in iter_texts(body))
