"""Asks the heads which images their active boot sets have. Nothing is stored, so a dead head keeps no image."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

from agent.base.errors import Unavailable
from agent.files.objects.links import StoredObject
from agent.files.references.service import References
from agent.images.usage.unused_rules import key_of
from agent.images.wire import LIST_SERVED, SERVED, ImageKey, ImageUser, ServedNames
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES, PeerClient
from agent.peers.typed_requests import ask
from agent.records.record import Kind, Record
from agent.records.record_store import RecordStore
from agent.tls.cluster_members import ClusterMembers

TIMEOUT = 0.5
"""Seconds for another head's answer. `cw-headctl images` then waits for that head's list of files, too."""

ListActive = Callable[[], Awaitable[Mapping[str, str]]]
"""Returns the file of the image in each active set of this head, by the name of the boot configuration."""
Answers = Mapping[str, ServedNames]
"""By the uid of the head."""


class ServedImages:
    """`list_active` is None without a boot directory. `list_others` returns the other heads that are not down."""

    def __init__(
        self,
        store: RecordStore,
        references: References,
        list_active: ListActive | None,
        peers: PeerClient,
        members: Callable[[], ClusterMembers],
        list_others: Callable[[], list[str]],
    ) -> None:
        self._store = store
        self._references = references
        self._list_active = list_active
        self._peers = peers
        self._members = members
        self._list_others = list_others
        self._answers: Answers = {}
        self._silent: set[str] = set()
        """The heads that did not answer the last time."""

    async def list_active(self) -> Mapping[str, str]:
        """See `ListActive`. Raises Unavailable."""
        return await self._list_active() if self._list_active else {}

    async def index_by_file(self, images: Sequence[Record], active: Mapping[str, str]) -> dict[str, list[Record]]:
        """Return the images by their file, with links resolved as in the `active` sets. Raises Unavailable."""
        contents = [(image, content["filename"]) for image in images if (content := image.body.get("content"))]
        resolved = set(active.values())  # These are no links, so most images need no look at the disk.
        targets = await self._references.stat_targets(name for _, name in contents if name not in resolved)
        by_file: dict[str, list[Record]] = {}
        for image, name in contents:
            by_file.setdefault(targets[name].filename if name in targets else name, []).append(image)
        return by_file

    async def list_here(self, images: Sequence[Record] | None = None) -> ServedNames:
        """Return what this head serves of these images, or of all. Raises Unavailable.

        The caller compares that with its own boot configurations, because those of this head may be older.
        """
        active = await self.list_active()
        if not active:
            return {}
        if images is None:
            images = await self._store.list_records(Kind.IMAGE)
        by_file = await self.index_by_file(images, active)
        served: ServedNames = {}
        for name, filename in sorted(active.items()):
            for image in by_file.get(filename, ()):
                served.setdefault(image.uid, []).append(name)
        return served

    async def ask_all(self) -> Answers:
        """Ask all heads that are not down. For one that does not answer, its last answer counts. Raises Unavailable."""
        uids = self._list_askable()
        found = await asyncio.gather(*map(self._ask, uids))
        answers = dict(zip(uids, found, strict=True))
        self._silent = {uid for uid, answer in answers.items() if answer is None}
        self._answers = {uid: self._answers.get(uid, {}) if one is None else one for uid, one in answers.items()}
        return {**self._answers, self._members().self_uid: await self.list_here()}

    def is_complete(self, answers: Answers) -> bool:
        """Return whether these answers are from exactly the heads that count now, and none of them was silent."""
        return not self._silent and answers.keys() == {*self._list_askable(), self._members().self_uid}

    def _list_askable(self) -> list[str]:
        """A head without a version has no agent."""
        heads = self._members().heads
        return [uid for uid in self._list_others() if heads[uid].version]

    async def _ask(self, uid: str) -> ServedNames | None:
        try:
            return await ask(self._peers, uid, LIST_SERVED, timeout=TIMEOUT, largest=MAX_LIST_RESPONSE_BYTES)
        except Unavailable:
            return None


def find_served_instead(
    objects: Sequence[StoredObject], answers: Iterable[ServedNames]
) -> dict[ImageKey, list[ImageUser]]:
    """Return the boot configurations for which a head serves an image instead of the one that they name. Pure."""
    records = [one for one in objects if isinstance(one, Record)]
    images = {one.uid: one for one in records if one.kind is Kind.IMAGE}
    bootconfigs = {one.name or one.uid: one for one in records if one.kind is Kind.BOOTCONFIG}
    users: dict[ImageKey, set[ImageUser]] = {}
    for answer in answers:
        pairs = {(uid, name) for uid, names in answer.items() for name in names}
        for uid, name in pairs:
            bootconfig = bootconfigs.get(name)  # A head may still have the set of a removed one.
            # If the image that was asked for has this file too, the others are only further names of it.
            is_as_asked = bootconfig is not None and (bootconfig.body.get("image"), name) in pairs
            if uid in images and not is_as_asked:
                user = ImageUser(Kind.BOOTCONFIG.value, bootconfig.uid if bootconfig else "", name, SERVED)
                users.setdefault(key_of(images[uid]), set()).add(user)
    return {key: sorted(found, key=lambda user: user.name or "") for key, found in users.items()}
