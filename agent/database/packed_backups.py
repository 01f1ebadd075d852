"""Recognizes a file that a restore or a load cannot read as it is, and names the next command."""

from typing import Literal

from agent.base.text.advice import Message, command, ctl, operands
from agent.database.wire import FORMAT
from agent.files.file_kinds import COMPRESSED_KINDS, detect_kind


def describe_non_backup(path: str, content: bytes) -> Message | None:
    """Return why the file cannot be restored, or None if it may be a backup."""
    return describe_saved_records(path, content) or describe_packed(path, content, "restore")


def describe_saved_records(path: str, content: bytes) -> Message | None:
    """Return the command that reads a file of `database save`, or None for any other file."""
    if not (content[:64].lstrip().startswith(b"{") and FORMAT.encode() in content):
        return None
    load = ctl("database", "load", *operands(path), root=True)
    return Message(t"it has saved records, and is not a backup. Use: {load}")


def describe_packed(path: str, content: bytes, verb: Literal["restore", "load"]) -> Message | None:
    """Return why the file cannot be read as it is, or None if it is not packed."""
    if content.startswith(b"SQLite format"):  # A record may look like the magic number of another format.
        return None
    if path.startswith("-"):
        path = f"./{path}"
    noun = "backup" if verb == "restore" else "file"
    if content.startswith(b"PK\x03\x04"):
        return Message(t"it is a zip archive. Unpack it, and {verb} the {noun} in it: {command('unzip', path)}")
    kind = detect_kind(lambda offset, length: content[offset : offset + length])
    if kind == "tar":
        # An entry `./` would otherwise set the mode and the owner of the working directory.
        unpack = command("tar", "--no-overwrite-dir", "-xvf", path)
        return Message(t"it is a tar archive. Unpack it, and {verb} the {noun} in it: {unpack}")
    if kind not in COMPRESSED_KINDS:
        return None
    # Not the name without its suffix: the shell would overwrite a file that has it.
    unpacked = f"{path}.unpacked"
    program = "xz" if kind == "lzma" else kind
    unpack_file = command(program, "-dc", path).then(command(unpacked), ">")
    return Message(
        t"it is compressed with {kind}. Unpack it: {unpack_file}. Then {verb} it: "
        t"{ctl('database', verb, unpacked, root=True)}"
    )
