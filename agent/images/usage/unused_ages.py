"""Counts for how long each image has been unused. In doubt an image is younger. Pure.

An age is the sum of the times between two observations. So it does not depend on the date, or on the clock of
another head.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence
from typing import Annotated

import msgspec
from msgspec import Meta, Struct, field

from agent.base.persistent_state import MAX_TIMESTAMP
from agent.files.objects.links import StoredObject, targets_of
from agent.files.references.released_names import USE, ReleasedNames
from agent.files.references.remembered_names import seconds_since
from agent.images.references.use_marks import ALL_IMAGES
from agent.images.usage.unused_rules import content_of, source_of
from agent.images.wire import ImageKey
from agent.records.file_references import extract_names
from agent.records.record import Kind

MAX_PLATFORM_GAP = 3600.0
"""Seconds without an observation after which the platform may have used its images. It leaves no trace of a use."""


class UnusedAge(Struct, frozen=True):
    """For how long an image has been unused. `traces` are what `find_traces` returned at the last observation."""

    seconds: Annotated[float, Meta(ge=0, le=MAX_TIMESTAMP)]
    traces: frozenset[str]
    content: frozenset[str] | None = None
    """The signs of its content. They stay while its file is absent."""
    is_file_booted: bool = False


class Observation(Struct, frozen=True):
    """When the agent looked at the images, and in which cluster."""

    wall: float = 0.0
    monotonic: float = 0.0
    cluster: str = ""
    has_old_head: bool = False
    """A head has version 0.2.0. It marks no use, and deletes the marks of other heads."""


class UnusedAges(Struct, frozen=True):
    """The unused images at the last observation."""

    observation: Observation = field(default=Observation(), name="look")
    images: dict[ImageKey, UnusedAge] = {}


class ImageInStore(Struct, frozen=True):
    """What this head's store shows of an unused image."""

    file: str | None = None
    """Differs for each content of its file. None without the file."""
    is_file_booted: bool | None = None
    """Whether a boot configuration names its file. None without a search."""
    was_named: bool = False
    """A text file has its URL that was referenced a short time ago."""


def find_traces(
    images: Mapping[ImageKey, StoredObject], releases: Sequence[ReleasedNames], *, has_old_head: bool
) -> dict[ImageKey, frozenset[str]]:
    """Return the signs of a use or of new content for each image. A new sign starts its age again."""
    restores = {release.at.isoformat() for release in releases if release.why == "restore"}
    marks = {release.name: release.at.isoformat() for release in releases if release.why == USE}
    dropped: dict[str, set[str]] = {}
    kinds = (Kind.BOOTCONFIG, Kind.IMAGE) if has_old_head else (Kind.BOOTCONFIG,)
    for release in releases:
        if release.why == "change" and release.kind in kinds:
            for name in release.names:
                for word in name.split("/"):
                    dropped.setdefault(word, set()).add(release.at.isoformat())
    traces = {}
    for key, image in images.items():
        keys, files = [target for _, target in targets_of(image)], content_of(image)
        words = [filename.rpartition("/")[2] for filename in files]  # A use of only the file leaves no mark.
        if has_old_head and dropped:
            words += (word for target in keys for word in extract_names(target))
        found = {marks[target] for target in (*keys, ALL_IMAGES) if target in marks}
        found.update(*(dropped.get(word, ()) for word in words))
        traces[key] = frozenset((*found, *restores, *files))
    return traces


def advance(
    before: UnusedAges,
    unused: Mapping[ImageKey, StoredObject],
    releases: Sequence[ReleasedNames],
    observation: Observation,
    *,
    was_watching: bool,
    min_age: float,
    in_store: Mapping[ImageKey, ImageInStore] | None = None,
) -> UnusedAges:
    """Return the ages after an observation.

    `was_watching`: the agent has run, with a quorum, since the last observation. Otherwise it may have missed the
    releases of an old head, which exist for `min_age`.
    """
    by_wall, by_monotonic = (
        observation.wall - before.observation.wall,
        seconds_since(before.observation.monotonic, observation.monotonic),
    )
    passed = max(0.0, min(by_wall, by_monotonic))
    gap = 0.0 if was_watching else max(abs(by_wall), by_monotonic)
    has_old_head = observation.has_old_head or before.observation.has_old_head
    known = (
        {}
        if observation.cluster != before.observation.cluster or (has_old_head and gap >= min_age > 0)
        else before.images
    )
    images = {}
    for key, traces in find_traces(unused, releases, has_old_head=has_old_head).items():
        is_unknown = source_of(unused[key]) == "platform" and gap >= MAX_PLATFORM_GAP
        before_age, seen = None if is_unknown else known.get(key), (in_store or {}).get(key, ImageInStore())
        images[key] = _advance_one(before_age, passed, traces, unused[key], seen)
    return UnusedAges(observation, images)


def _advance_one(
    age: UnusedAge | None, passed: float, traces: frozenset[str], image: StoredObject, seen: ImageInStore
) -> UnusedAge:
    recorded = zlib.crc32(msgspec.json.encode(image.body.get("content"), order="sorted"))
    content = frozenset(filter(None, (f"{recorded:x}", seen.file)))
    if age is None:
        return UnusedAge(0.0, traces, content, bool(seen.is_file_booted))
    is_booted = age.is_file_booted if seen.is_file_booted is None else seen.is_file_booted
    is_new = age.content is not None and not content <= age.content
    was_used = seen.was_named or not traces <= age.traces or (age.is_file_booted and not is_booted)
    seconds = 0.0 if is_new or was_used else age.seconds + passed
    return UnusedAge(seconds, traces, content if is_new else age.content or content, is_booted)
