"""The values that `bootconfigs ls` and `rollback` return, and that their views render."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.base.text.advice import Message
from agent.boot.wire import SetHeads
from agent.ctl.commands.objects.records import ReceivedObject, RecordedFile
from agent.ctl.commands.objects.results import Rollout


class BootconfigSummary(Struct, frozen=True):
    """The fields of a boot configuration that the list shows."""

    uid: str
    name: str
    boot_style: str
    cmdline: str | None
    image: str | None = None
    kernel: RecordedFile | None = None
    initramfs: RecordedFile | None = None


class BootconfigList(Struct, frozen=True):
    """The boot configurations. Each mapping is by uid."""

    bootconfigs: Sequence[BootconfigSummary]
    image_names: Mapping[str, str]
    boot_sets: Mapping[str, SetHeads]
    platform_command: str | None


class BootconfigRollback(Struct, frozen=True, kw_only=True):
    """A rollback, planned or done."""

    before: ReceivedObject
    after: ReceivedObject
    changed_fields: Sequence[str]
    restored: Sequence[str]
    """The files that come back from the trash."""
    releases: Mapping[str, str]
    """Those of the kernels, by filename."""
    image_names: Mapping[str, str]
    warnings: Sequence[Message]
    is_dry_run: bool
    rollout: Rollout | None = None
