"""cw-headctl files usage."""

from __future__ import annotations

from argparse import Namespace

from agent.base.formatting import format_bytes
from agent.ctl.agent_client import request
from agent.ctl.result import CommandResult

_SHARES = ("booted", "unused_images", "unused_files", "kept", "trash")
_NEXT_STEPS = {
    "unused_images": "To see the unused images: cw-headctl images ls --unused",
    "unused_files": "To see the unused files: cw-headctl files unused",
    "trash": "To see the trash: cw-headctl files trash",
}


def show_usage(arguments: Namespace) -> CommandResult:
    """Show what uses the store's disk."""
    usage = request(arguments.agent, "GET", "/head/files/usage", doing="measure the file store").data
    parts = [(name.replace("_", " "), usage[name]["files"], usage[name]["bytes"]) for name in _SHARES]
    parts += [(name, None, usage[name]) for name in ("other", "free")]
    rows = [(name, files, format_bytes(size), f"{size / max(usage['size'], 1):.1%}") for name, files, size in parts]
    in_store = sum(usage[name]["bytes"] for name in _SHARES)
    lines = [f"The store has {format_bytes(in_store)} on a disk of {format_bytes(usage['size'])}."]
    lines += [step for name, step in _NEXT_STEPS.items() if usage[name]["files"]]
    return CommandResult(usage, ("use", "files", "size", "of disk"), rows, lines)
