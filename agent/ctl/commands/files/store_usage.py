"""cw-headctl files usage."""

from __future__ import annotations

from argparse import Namespace

from msgspec.structs import asdict

from agent.base.advice import Message, ctl
from agent.base.formatting import format_bytes
from agent.ctl.client.api import request
from agent.ctl.commands.shared.command_result import CommandResult
from agent.images.wire import MEASURE_STORE, Share

_NEXT_STEPS = {
    "unused_images": Message("To see the unused images: {}", ctl("images", "ls", "--unused")),
    "unused_files": Message("To see the unused files: {}", ctl("files", "unused")),
    "trash": Message("To see the trash: {}", ctl("files", "trash")),
}


def show_usage(arguments: Namespace) -> CommandResult:
    """Show what uses the store's disk."""
    reply = request(arguments.agent, MEASURE_STORE, doing="measure the file store")
    usage = reply.data
    shares = {name: share for name, share in asdict(usage).items() if isinstance(share, Share)}
    parts = [(name.replace("_", " "), share.files, share.bytes) for name, share in shares.items()]
    rows = [
        (name, files, format_bytes(size), f"{size / max(usage.size, 1):.1%}")
        for name, files, size in (*parts, ("other", None, usage.other), ("free", None, usage.free))
    ]
    in_store = sum(share.bytes for share in shares.values())
    summary = f"The store has {format_bytes(in_store)} on a disk of {format_bytes(usage.size)}."
    steps = [step for name, step in _NEXT_STEPS.items() if shares[name].files]
    return CommandResult(reply.raw_data, ("use", "files", "size", "of disk"), rows, [summary, *steps])
