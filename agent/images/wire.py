"""The requests and answers of the routes of objects and of their files. cw-headctl imports this module."""

from typing import Any, Literal, NotRequired, TypedDict

from msgspec import UNSET, Struct, UnsetType

from agent.base.api.endpoint import Endpoint
from agent.base.text.advice import AdviceStep
from agent.files.wire import Caveats, RollbackNeed, UnaskedHead

Source = Literal["agent", "platform"]
ImageKey = str
"""The source and the uid, such as `agent/UID`. An image that was copied from the platform has the same uid in both."""
ServedNames = dict[str, list[str]]
"""For the uid of an image, the names of the boot configurations whose active set on one head has its file."""
ImageObstacle = Literal["image-gone", "image-changed"]
SERVED = "served"
"""`field` of a boot configuration for which a head still serves an image that it no longer names."""


class FileReference(Struct, frozen=True, forbid_unknown_fields=True):
    """An object's reference to a file. `filename` is relative to the store's root, `size` is in bytes."""

    filename: str
    chksum: str | None = None
    size: int | None = None
    mtime: str | None = None


class ImageUser(Struct, frozen=True):
    """An object that uses an image. `field` is `image`, `cmdline` or `served` of a boot configuration, or `parent`."""

    kind: str
    uid: str
    name: str | None
    field: str


class ImageUsage(Struct, frozen=True, kw_only=True):
    """An image of the agent or of the platform, and its use."""

    uid: str
    name: str | None
    source: Source
    revision: int | None
    """Its ETag as a number. Null on the platform."""
    filename: str | None
    size: int | None
    """Bytes of its file on this head, or null if this head does not have it."""
    modified: str | None
    """The time of that file. It has no part in `unused_for`."""
    frozen: bool
    used_by: list[ImageUser]
    unused_for: float | None = None
    """The seconds for which it has been unused at least. Null if it is used or frozen, like the following fields."""
    unused_since: str | None = None
    frees: int | None = None
    """The bytes that this head's disk gets back without it. Files that anything else keeps do not count."""
    file_booted_by: str | None = None
    """A boot configuration that names its file, but not the image."""
    file_named_by: str | None = None
    """A menu on this head that names its file."""
    only_registered: bool = False
    """It was registered in place, and no boot configuration is known to have used it. Also if it is used or frozen."""
    command: str | None = None
    """The command that deletes it, if it is the platform's."""
    command_steps: tuple[AdviceStep, ...] = ()

    @property
    def key(self) -> ImageKey:
        """What identifies it among the images of all sources."""
        return f"{self.source}/{self.uid}"

    @property
    def has_named_file(self) -> bool:
        """Whether a boot configuration or a menu names its file."""
        return bool(self.file_booted_by or self.file_named_by)

    @property
    def is_prunable(self) -> bool:
        """Whether a prune may take this unused image once it is old enough."""
        return self.source == "agent" and not self.has_named_file and not self.only_registered


class Share(Struct, frozen=True):
    """A number of files, and the bytes that they occupy."""

    files: int
    bytes: int


class StoreUsageMeta(TypedDict):
    """What the search could not check."""

    caveats: NotRequired[Caveats]


class StoreUsage(Struct, frozen=True):
    """What uses the store's disk. The bytes of the five shares, `other` and `free` add up to `size`."""

    booted: Share
    """The files of the boot configurations, and of the images and repositories that they name or that heads serve."""
    unused_images: Share
    """The files that only unused images keep."""
    unused_files: Share
    kept: Share
    """All other files of the store, such as those of frozen images, parents and repositories, and young files."""
    trash: Share
    other: int
    """Bytes outside the store, in hidden files, and in the file system's own reserve."""
    free: int
    size: int


class KeptImage(Struct, frozen=True):
    """An image that a prune or its undo leaves as it is. `reason` continues a sentence that begins with its name."""

    uid: str
    name: str | None
    reason: str
    source: Source = "agent"
    command: str | None = None
    """The command that deletes it."""
    command_steps: tuple[AdviceStep, ...] = ()
    gone: bool | UnsetType = UNSET
    """True if the request names it, and it was deleted before this prune began."""


class PruneResult(Struct, frozen=True):
    """What a prune did, or with `dry_run` would do."""

    images: list[ImageUsage]
    bytes: int
    """What this head's disk gets back when the files of all these images are removed."""
    kept: list[KeptImage]
    older_than: float
    """Seconds."""
    younger: int
    """The number of unused images that are not old enough."""
    prune: str | None
    """The id with which POST /images/restore undoes this prune. Null if nothing was deleted."""
    min_age: float
    """The seconds for which the files cannot be removed."""
    trash_ttl: float
    """The seconds for which they stay in the trash after their removal."""
    unasked: list[UnaskedHead] = []
    """The heads whose text files may use more images than this head knows."""
    rollbacks: list[RollbackNeed] = []
    """The rollbacks that need some of `images`."""
    above_watermark: bool = False
    """This head's trash, with the files, would be in the way on a full disk. They may be deleted after an hour."""


class RestoredImage(Struct, frozen=True):
    """An image that exists again."""

    uid: str
    name: str | None


class UndoResult(Struct, frozen=True):
    """What the undo of a prune did. Images that already exist are in neither list."""

    images: list[RestoredImage]
    kept: list[KeptImage]
    files: list[str]
    """The files that came back from this head's trash."""
    missing: list[str]
    """The files of the images that this head does not have, or has damaged."""


class PruneRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`older_than` is seconds, or a text such as `30d`. `images` has the `revision` of each planned image, by uid."""

    older_than: str | float
    images: dict[str, int] | None = None


class RestoreImagesRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`prune` as POST /images/prune returned it on this head."""

    prune: str


class UnusedImagesMeta(TypedDict):
    """The number of unused images, and the bytes that this head's disk gets back without all of them."""

    images: int
    bytes: int
    prunable_bytes: NotRequired[int]
    """The same without the images that a prune leaves however old they are."""


class ChangeMeta(TypedDict):
    """What a change has broken. The change was made all the same. `warning_steps` are by the text of their warning."""

    changed: NotRequired[bool]
    """Only of the routes `.../upload`. False if the object and this head's copies were already as the request asks."""
    warnings: NotRequired[list[str]]
    warning_steps: NotRequired[dict[str, tuple[AdviceStep, ...]]]


class Rollback(Struct, frozen=True):
    """What a rollback did, or with `dry_run` would do."""

    uid: str
    name: str
    fields: dict[str, Any]
    """The former values of the fields that change."""
    restored: list[str]
    """The files that come back from this head's trash."""
    releases: dict[str, str] = {}
    """If the kernel changes: the release of each of the two, by filename, where this head can read it."""


class BootVersion(Struct, frozen=True, kw_only=True):
    """A version in the history of a boot configuration."""

    number: int | None
    """Null for a version that no change has recorded, while the database cannot be written."""
    at: str | None
    by: str | None
    """Like `at`, null after a restore and after a change by an older agent. Also null without `BootConfigsWrite`."""
    current: bool
    changed: list[str]
    """The fields that differ from the version before. For the oldest one, all that are set."""
    kernel: dict[str, Any] | None
    initramfs: dict[str, Any] | None
    image: str | None
    image_name: str | None
    cmdline: str | None
    """Null for a former version without `BootConfigsWrite`."""
    refused: str | None
    """Why a head has refused it."""
    obstacle: str | None
    """`image-gone`, `image-changed` or `file-gone`: the code with which a rollback to it fails."""


class StatMeta(TypedDict):
    """`release` is what `uname -r` prints with a kernel, if the file's header has that."""

    release: NotRequired[str]


class ListMeta(TypedDict):
    """On a head of the platform: its command for its own objects, which are not in the list."""

    platform_command: NotRequired[str]


class ReadMeta(TypedDict):
    """Of an image: the rollbacks that need it. Of a boot configuration: the image that its rollback needs."""

    rollbacks: NotRequired[list[RollbackNeed]]


class FileInStore(Struct, frozen=True):
    """A regular file of this head's store. `path` is absolute."""

    filename: str
    path: str
    inode: int
    size: int
    mtime: str
    chksum: str | None = None
    """Only on request, and only for a file that an operator may register without reading it."""


FIND_IN_STORE = Endpoint("GET", "/head/files/stat", FileInStore | None)
FIND_FILE = Endpoint("POST", "/head/files/find", bool, body=FileReference)
ROLL_BACK = Endpoint("POST", "/bootconfig/{uid}/rollback", Rollback, meta=ChangeMeta)
LIST_VERSIONS = Endpoint("GET", "/bootconfig/{uid}/history", list[BootVersion])
LIST_SERVED = Endpoint("GET", "/head/images/served", ServedNames)
LIST_USAGE = Endpoint("GET", "/images/usage", list[ImageUsage])
LIST_UNUSED_IMAGES = Endpoint("GET", "/images/unused", list[ImageUsage], meta=UnusedImagesMeta)
PRUNE = Endpoint("POST", "/images/prune", PruneResult, body=PruneRequest, is_cleanup=True)
UNDO_PRUNE = Endpoint("POST", "/images/restore", UndoResult, body=RestoreImagesRequest)
LIST_NEEDED = Endpoint("GET", "/head/images/needed", dict[str, str])
MEASURE_STORE = Endpoint("GET", "/head/files/usage", StoreUsage, meta=StoreUsageMeta)


Fields = dict[str, Any]
"""The fields of an object. Their schema, which also describes them in OpenAPI, is in `objects/schemas.py`."""


class ObjectEndpoints:
    """The endpoints of one kind of object. An answer has the objects by their uid."""

    def __init__(self, kind: str) -> None:
        many = f"/{kind}s"
        one = f"/{kind}/{{uid}}"
        self._one = one
        self.list_all = Endpoint("GET", many, dict[str, Fields], meta=ListMeta)
        self.describe = Endpoint("GET", f"{many}/meta", dict[str, dict[str, Any]])
        self.create = Endpoint("POST", many, str, Fields, ChangeMeta)
        self.read = Endpoint("GET", one, dict[str, Fields], meta=ReadMeta)
        self.patch = Endpoint("PATCH", one, dict[str, Fields], Fields, ChangeMeta)
        self.replace = Endpoint("PUT", one, dict[str, Fields], Fields, ChangeMeta)
        self.delete = Endpoint("DELETE", one, str, meta=ChangeMeta)
        self.create_with_files = Endpoint("POST", f"{many}/upload", dict[str, Fields], bytes, ChangeMeta)
        self.patch_with_files = Endpoint("PATCH", f"{one}/upload", dict[str, Fields], bytes, ChangeMeta)

    def download(self, field: str) -> Endpoint[bytes]:
        """The file of a field."""
        return Endpoint("GET", f"{self._one}/{field}", bytes)

    def upload(self, field: str) -> Endpoint[dict[str, Fields], bytes, ChangeMeta]:
        """Replaces the file of a field."""
        return Endpoint("PUT", f"{self._one}/{field}", dict[str, Fields], bytes, ChangeMeta)

    def unset(self, field: str) -> Endpoint[dict[str, Fields], None, ChangeMeta]:
        """Empties a field."""
        return Endpoint("DELETE", f"{self._one}/{field}", dict[str, Fields], meta=ChangeMeta)

    def stat(self, field: str) -> Endpoint[FileReference, None, StatMeta]:
        """Describes this head's copy of the file of a field."""
        return Endpoint("GET", f"{self._one}/{field}/stat", FileReference, meta=StatMeta)
