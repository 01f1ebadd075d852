"""The answers about the sets in the boot directories."""

from msgspec import Struct

from agent.base.api.endpoint import Endpoint


class ServedSet(Struct, frozen=True, omit_defaults=True):
    """A boot configuration on one head. Without a `reason`, the set for the records of this `version` is active."""

    version: str
    reason: str | None = None
    is_awaiting: bool = False
    is_mislabelled: bool = False
    is_unbootable: bool = False


class ServedImage(Struct, frozen=True):
    """The file that nodes get as the image, relative to the store. `uid` and `name` are null if no image has it."""

    filename: str
    uid: str | None = None
    name: str | None = None


class ServedSets(Struct, frozen=True):
    """The boot directory of one head. `url` is None if it has none. With a `reason`, no set is known to be active."""

    url: str | None = None
    sets: dict[str, ServedSet] = {}
    reason: str | None = None
    other_images: dict[str, ServedImage] = {}
    """Where nodes get another image than was asked for, by the uid of the boot configuration."""


class SetHeads(Struct, frozen=True, omit_defaults=True):
    """The heads that have a boot directory or did not answer, and whether the current set is active on them."""

    uid: str
    name: str
    url: str | None
    """That of the script. None if no head that answered has a boot directory."""
    is_refused: bool
    """Its records allow no set, or a head has found that a file cannot boot, so to wait does not help."""
    in_force: list[str]
    behind: dict[str, str]
    """The other heads, each with the reason."""
    awaiting: list[str]
    """Those of them that fetch or verify its files."""
    mislabelled: list[str] = []
    """Those of `in_force` on which an SELinux label may keep the web server from the set."""
    without_directory: dict[str, str] = {}
    """The names of the heads that have no boot directory although another head has one, by uid. No witness is there."""
    other_images: dict[str, ServedImage] = {}
    """What nodes get from those of `behind` that serve another image than was asked for, by the uid of the head."""


SERVED_SETS = Endpoint("GET", "/head/files/boot-sets", ServedSets)
LIST_SETS = Endpoint("GET", "/bootconfigs/sets", list[SetHeads])
