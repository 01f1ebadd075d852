"""The kinds of objects, and typed access to their records."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from msgspec import Struct

from agent.base.text.advice import Message, Text, ctl
from agent.ctl.client.api import ApiResponse
from agent.ctl.display.errors import CliError
from agent.files.wire import RollbackNeed
from agent.images.wire import ChangeMeta, Fields, ObjectEndpoints


@dataclass(frozen=True)
class ObjectKind:
    """A kind of object."""

    singular: str
    """As in the path of one object."""
    noun: str
    files: tuple[str, ...]
    """The fields that refer to files."""

    @property
    def plural(self) -> str:
        """The command, and the path of the list."""
        return f"{self.singular}s"

    @property
    def endpoints(self) -> ObjectEndpoints:
        """Its endpoints in the API."""
        return ObjectEndpoints(self.singular)


IMAGE = ObjectKind("image", "image", ("content",))
BOOTCONFIG = ObjectKind("bootconfig", "boot configuration", ("kernel", "initramfs"))
REPO = ObjectKind("repo", "repository", ("iso",))


class RecordedFile(Struct, frozen=True):
    """An object's reference to a file. Unlike `FileReference`, it accepts the fields of a newer agent."""

    filename: str
    chksum: str | None = None
    size: int | None = None
    mtime: str | None = None

    @classmethod
    def of_field(cls, value: Fields) -> RecordedFile:
        """Read a reference without validating it: `set` and `rm` must also work on an invalid record."""
        return cls(value["filename"], value.get("chksum"), value.get("size"), value.get("mtime"))


class ReceivedObject(Struct, frozen=True):
    """An object as the agent has answered it."""

    kind: ObjectKind
    fields: Fields
    """The undecoded record with its `uid`. `show` and --json also pass on the fields that they do not know."""
    etag: str | None = None
    rollbacks: Sequence[RollbackNeed] = ()
    """As in `ReadMeta`. Only an object that was read by itself has them."""

    @classmethod
    def of_answer(cls, kind: ObjectKind, reply: ApiResponse[dict[str, Fields], Any]) -> ReceivedObject:
        """Take the one object of an answer."""
        ((uid, fields),) = reply.data.items()
        return cls(kind, {"uid": uid, **fields}, reply.etag)

    @property
    def uid(self) -> str:
        """Its uid."""
        return str(self.fields["uid"])

    @property
    def name(self) -> str:
        """Its name."""
        return str(self.fields["name"])

    @property
    def label(self) -> str:
        """The object in a sentence."""
        return f"{self.kind.noun} {self.name}"

    @property
    def argument(self) -> str:
        """The object in a command. A name with a dash at its beginning would be an option."""
        return self.uid if self.name.startswith("-") else self.name

    @property
    def is_frozen(self) -> bool:
        """Whether it is protected from changes and removal."""
        return bool(self.fields.get("frozen"))

    @property
    def image_uid(self) -> str | None:
        """The image of a boot configuration. That image may have been deleted."""
        return self.fields.get("image")

    @property
    def rollback_image_uid(self) -> str | None:
        """The image that the rollback of a boot configuration needs. That image may have been deleted."""
        return next((need.image for need in self.rollbacks if need.uid == self.uid), None)

    @property
    def parent(self) -> str | None:
        """What an image was made from: any text, or another image."""
        return self.fields.get("parent")

    @property
    def has_kernel(self) -> bool:
        """Whether it is a boot configuration with a kernel. Only such a one has a boot set."""
        return bool(self.fields.get("kernel"))

    @property
    def files(self) -> dict[str, RecordedFile]:
        """Its files by field. Empty fields are left out."""
        return {field: RecordedFile.of_field(file) for field in self.kind.files if (file := self.fields.get(field))}

    def select_differing(self, wanted: Fields) -> Fields:
        """Return those of the wanted values that the object does not have."""
        return {name: value for name, value in wanted.items() if self.fields.get(name) != value}

    def to_json(self, warnings: Sequence[Text] = ()) -> Fields:
        """Return the output of --json for a change of the object."""
        return {**self.fields, "warnings": list(map(str, warnings))}

    def check_not_frozen(self, doing: str) -> None:
        """Raise CliError if it is frozen."""
        if self.is_frozen:
            unfreeze = ctl(self.kind.plural, "set", self.argument, "--no-frozen")
            raise CliError(Message(t"cannot {doing}: it is frozen. To allow changes: {unfreeze}"), code="frozen")


def read_warnings(reply: ApiResponse[Any, ChangeMeta]) -> list[Message]:
    """Return the warnings about a change."""
    meta = reply.meta
    steps = meta.get("warning_steps", {})
    return [Message.from_steps(steps.get(text, ()), text) for text in meta.get("warnings", ())]
