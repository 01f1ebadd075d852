"""Finds files that no node can boot. What only looks wrong is a warning of `agent.images.validation`."""

import os

from agent.boot.plan import BootCause, BootProblem
from agent.files.file_kinds import DECLARED_SIZE_BYTES
from agent.images.validation.file_roles import HTML_KIND, FileHeader

MAX_ISO_PADDING = 2**21
"""Bytes that an ISO may lack. Tools pad its end, and some publishers cut that off."""


def check_bootable(part: str, path: str) -> BootProblem | None:
    """Return why no node can boot this file as this part of a set. Blocks."""
    try:
        with open(path, "rb", opener=_open_nonblocking) as file:
            header = FileHeader.parse(file.read(DECLARED_SIZE_BYTES))
            size = os.fstat(file.fileno()).st_size
    except PermissionError:  # The web server may have the access that the agent lacks.
        return None
    except OSError as err:
        return BootProblem(BootCause.FILE, f"its {part} cannot be read: {err.strerror}")
    if defect := _describe_defect(part, header, size):
        return BootProblem(BootCause.UNBOOTABLE, f"its {part} {defect}")
    return None


def _open_nonblocking(path: str, flags: int) -> int:
    """The site may have replaced the file with a link or a FIFO since its `lstat`."""
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)


def _describe_defect(part: str, header: FileHeader, size: int) -> str | None:
    may_lack = MAX_ISO_PADDING if header.kind == "ISO 9660" else 0
    if size + may_lack < header.min_size:
        return f"is truncated to {size} of {header.size} bytes"
    if header.kind == HTML_KIND:
        return "is an HTML page"
    if part == "kernel" and header.kind == "cpio":
        return "is a cpio archive"
    if part == "initramfs" and header.kind == "kernel":
        return "is a kernel"
    return None
