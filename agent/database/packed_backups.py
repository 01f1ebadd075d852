"""Recognizes a backup that was compressed or put into an archive, and says how to unpack it."""

from __future__ import annotations

from agent.base.advice import Message, command, ctl
from agent.files.file_kinds import COMPRESSED_KINDS, detect_kind


def describe_packed(path: str, content: bytes) -> Message | None:
    """Return why the file cannot be restored as it is, or None if it is not packed."""
    if content.startswith(b"SQLite format"):  # A record may look like the magic number of another format.
        return None
    if path.startswith("-"):
        path = f"./{path}"
    if content.startswith(b"PK\x03\x04"):
        return Message("it is a zip archive. Unpack it, and restore the backup in it: {}", command("unzip", path))
    kind = detect_kind(lambda offset, length: content[offset : offset + length])
    if kind == "tar":
        return Message("it is a tar archive. Unpack it, and restore the backup in it: {}", command("tar", "-xvf", path))
    if kind not in COMPRESSED_KINDS:
        return None
    # Not the name without its suffix: the shell would overwrite a file that has it.
    unpacked = f"{path}.unpacked"
    program = "xz" if kind == "lzma" else kind
    return Message(
        "it is compressed with {}. Unpack it: {}. Then restore it: {}",
        kind,
        command(program, "-dc", path).then(command(unpacked), ">"),
        ctl("database", "restore", unpacked, root=True),
    )
