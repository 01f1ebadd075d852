"""The versions of a boot configuration up to the present one, and where a rollback goes. Pure."""

from collections.abc import Sequence
from datetime import datetime
from itertools import takewhile
from typing import Self

from msgspec import Struct
from msgspec.structs import replace

from agent.base.text.formatting import rfc3339
from agent.images.history.stored_form import History, Refusal, Version, build_history, build_history_put, parse_history
from agent.images.history.values import (
    compute_digest,
    compute_set_digest,
    is_same_content,
    list_changed,
    select_boot_fields,
)
from agent.images.rollback.points import RollbackPoint, build_point, move_point, parse_point
from agent.images.wire import ImageObstacle
from agent.records.record import Record
from agent.records.record_schema import Body
from agent.records.record_store import ABSENT, Put

Target = Version | RollbackPoint
"""Where a rollback can go."""


class Timeline(Struct, frozen=True):
    """A history whose last version has the present values, and the records from which it was made."""

    bootconfig: Record
    history: History
    history_record: Record | None
    point_record: Record | None
    repaired: Sequence[Version] = ()
    """The earlier versions that were refused, and whose image has had new content since. That ends a refusal."""

    @classmethod
    def of(cls, bootconfig: Record, image: Record | None, history: Record | None, point: Record | None) -> Self:
        """Complete the stored history: a restore and a head of 0.17.0 record no version. `image` is the present one."""
        stored = parse_history(history)
        versions = list(stored.versions)
        point_time = _time_of(point)
        if point_time != stored.point_time and (former := _parse_valid_point(bootconfig, point)):
            _advance(versions, former.fields, former.content)
        _advance(versions, bootconfig.body, _content_of(image), image.name if image else None)
        if image and not _content_of(image):
            versions[-1] = replace(versions[-1], content=None)
        return cls(bootconfig, build_history(versions, stored.refusals, point_time), history, point)

    @property
    def present(self) -> Version:
        """The version that the boot configuration has now."""
        return self.history.versions[-1]

    @property
    def earlier(self) -> Sequence[Version]:
        """The other versions, the newest first."""
        return self.history.versions[-2::-1]

    def find(self, number: int) -> Version | None:
        """Return the version with this number, if it is kept."""
        return next((version for version in self.history.versions if version.number == number), None)

    def find_refusal(self, version: Target) -> Refusal | None:
        """Return why a head has refused these values."""
        if any((one.fields, one.content) == (version.fields, version.content) for one in self.repaired):
            return None
        digest = compute_set_digest(version.fields, version.content)
        return next((refusal for refusal in self.history.refusals if refusal.set_digest == digest), None)

    def list_passed(self) -> list[int]:
        """Return the numbers of the refused versions that a plain rollback passes over."""
        return sorted(version.number for version in takewhile(self.find_refusal, self.earlier))

    def find_point(self) -> RollbackPoint | None:
        """Return where a plain rollback goes. None if the last change has left no point.

        The stored point names a refused version if a head of 0.17.0 has written it, or if the refusal came later.
        It also passes over a version that was repaired later.
        """
        point = _parse_valid_point(self.bootconfig, self.point_record)
        target = self._find_unrefused(self.earlier) or self.present
        if point is None or not (self.find_refusal(point) or target in self.repaired):
            return point
        return replace(point, fields=target.fields, content=target.content)

    def with_refusal(self, set_digest: str, head: str, reason: str | None) -> Self:
        """Return the timeline in which a head refuses a set, or without a reason no longer does."""
        known = self.history.refusals
        refusals = [one for one in known if (one.set_digest, one.head) != (set_digest, head)]
        if reason and len(refusals) < len(known):
            return self
        if reason:
            refusals.append(Refusal(set_digest, head, reason))
        return replace(self, history=build_history(self.history.versions, refusals, self.history.point_time))

    def build_update(self, now: datetime) -> list[Put]:
        """Return the writes that bring the records up to date, if they are not. They yield to any other write."""
        puts = []
        if _summarize(self.history) != _summarize(parse_history(self.history_record)):
            expect = self.history_record.revision if self.history_record else ABSENT
            puts.append(build_history_put(self.bootconfig.uid, self.history, now, expect))
        if self.point_record and (point := self.find_point()) and point != parse_point(self.point_record):
            puts.append(move_point(self.point_record, point))
        return puts

    def build_change(
        self, after: Body, image: Record | None, now: datetime, by: str | None, *, is_rollback: bool = False
    ) -> list[Put]:
        """Return the point and the history after a change. `image` is the one that `after` names.

        They expect no revision, so they cannot fail the change. That of the boot configuration orders two changes.
        """
        uid = self.bootconfig.uid
        new = _make_version(self.present.number + 1, after, image, now, by)
        # The point outlasts a row of refused versions that is longer than the history, and so may be in a gap.
        row = [one for back, one in enumerate(self.earlier, 1) if one.number == self.present.number - back]
        candidates: list[Target] = [self.present, *row, *filter(None, [self.find_point()]), *self.earlier]
        target = self._find_unrefused(candidates) or new
        point = build_point(uid, RollbackPoint(target.fields, target.content, compute_digest(after), is_rollback), now)
        history = build_history([*self.history.versions, new], self.history.refusals, point.body["at"])
        return [point, build_history_put(uid, history, now)]

    def _find_unrefused(self, versions: Sequence[Target]) -> Target | None:
        return next((version for version in versions if not self.find_refusal(version)), None)


def build_first_version(
    uid: str, body: Body, image: Record | None, stale_point: Record | None, now: datetime, by: str | None
) -> Put:
    """Return the history of a new boot configuration. A removed one with the same uid may have left its point."""
    history = History([_make_version(1, body, image, now, by)], point_time=_time_of(stale_point))
    return build_history_put(uid, history, now)


def find_obstacle(version: Target, image: Record | None) -> ImageObstacle | None:
    """Return why the records allow no rollback to a version. `image` is the present record of its image."""
    if not version.fields["image"]:
        return None
    if image is None:
        return "image-gone"
    return None if is_same_content(version.content or {}, _content_of(image) or {}) else "image-changed"


def _advance(versions: list[Version], body: Body, content: Body | None, image_name: str | None = None) -> None:
    """Make these values the last version. New content makes no version, and a deleted image keeps what it had."""
    fields = select_boot_fields(body)
    if not versions or list_changed(versions[-1].fields, fields):
        versions.append(Version(versions[-1].number + 1 if versions else 1, fields))
    last = versions[-1]
    replaced = last.content if content and last.content and not is_same_content(last.content, content) else {}
    versions[-1] = replace(
        last,
        fields=fields,
        content=content or last.content,
        image_name=image_name or last.image_name,
        first_filename=last.first_filename or replaced.get("filename"),
    )


def _make_version(number: int, body: Body, image: Record | None, now: datetime, by: str | None) -> Version:
    return Version(
        number, select_boot_fields(body), _content_of(image), image.name if image else None, rfc3339(now), by
    )


def _summarize(history: History) -> object:
    """Return what the other records cannot tell again later."""
    return [version.number for version in history.versions[-1:]], list(history.refusals)


def _parse_valid_point(bootconfig: Record, record: Record | None) -> RollbackPoint | None:
    point = parse_point(record) if record else None
    return point if point and point.successor == compute_digest(bootconfig.body) else None


def _time_of(point: Record | None) -> str | None:
    return point.body["at"] if point else None


def _content_of(image: Record | None) -> Body | None:
    return image.body.get("content") if image else None
