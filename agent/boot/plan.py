"""From the records to the set that each boot configuration needs, and its script for iPXE. Pure."""

import hashlib
import json
import re
from collections.abc import Container, Iterable, Mapping
from enum import StrEnum
from typing import Any

from msgspec import Struct

from agent.boot.layout import ID_LENGTH, LOST_AND_FOUND, PARTS, SETS, TAG_LENGTH, compute_tag
from agent.images.history.values import compute_set_digest
from agent.images.validation.cmdlines import OWN_INITRD, split_cmdline
from agent.records.record import Record

MAX_CMDLINE_BYTES = 2047
"""iPXE and Linux on x86 cut off the rest without a message."""

_MAX_NAME_BYTES = 255
_OWN_ID = "\0" * ID_LENGTH
"""Stands for the ID of a set in its script, of which that ID is a digest."""
_IMAGE_URL = "${image-url}"
_RETRY = """\
exit
:failed
echo Attempt ${attempt} of 5 has failed.
sleep 5
inc attempt
iseq ${attempt} 6 || goto load
isset ${cw-no-reboot} || reboot
exit 1
"""
"""After the reboot, the node asks DHCP again, and gets the newest script. A site's script may have its own fallback."""


class BootCause(StrEnum):
    """Why a boot set is not active."""

    NAME = "boot-name"
    CMDLINE = "boot-cmdline"
    IMAGE = "boot-image"
    AWAITED = "boot-file-awaited"
    FILE = "boot-file"
    PRIVATE = "boot-file-private"
    UNBOOTABLE = "boot-file-unbootable"


class BootProblem(Struct, frozen=True):
    """`reason` has no path of this head, because other heads get it. `path` is the file that it is about."""

    cause: BootCause
    reason: str
    path: str = ""
    is_outside: bool = False
    """The file is behind a link that leads out of the store."""
    is_corrupt: bool = False
    """The file is an upload whose damage is certain, which no set may offer."""
    part: str | None = None
    """The part of the set that cannot boot."""
    is_shut_out: bool = False
    """All users may read the file, except one of the web server, who has an entry in its ACL."""

    @property
    def is_refusal(self) -> bool:
        """Whether the set itself is wrong, so that no wait, copy or chmod helps."""
        return self.cause in (BootCause.UNBOOTABLE, BootCause.CMDLINE)


class Plan(Struct, frozen=True):
    """What a boot configuration needs. `files` has the name in the store of each part that it has."""

    uid: str
    name: str
    files: Mapping[str, str]
    cmdline: str
    version: str
    """Is the same on all heads that have the same records."""
    problem: BootProblem | None
    set_digest: str = ""
    """Finds its versions in the history, also after a rename."""

    @property
    def lacks_image(self) -> bool:
        """Whether its cmdline has the URL of an image that it does not have. iPXE fills in nothing then."""
        return _IMAGE_URL in self.cmdline and "image" not in self.files


def plan_sets(bootconfigs: Iterable[Record], images: Iterable[Record], url: str) -> list[Plan]:
    """Return a plan for each boot configuration that has a kernel."""
    by_uid = {image.uid: image for image in images}
    return [_plan_set(one, by_uid, url) for one in bootconfigs if _filename(one.body.get("kernel"))]


def _plan_set(record: Record, images: Mapping[str, Record], url: str) -> Plan:
    body, name = record.body, record.name or record.uid
    image, cmdline = images.get(str(body.get("image"))), str(body.get("cmdline") or "")
    content = image.body.get("content") if image else None
    references = [body.get("kernel"), body.get("initramfs"), content]
    files = {part: filename for part, one in zip(PARTS, references, strict=True) if (filename := _filename(one))}
    problem = _check_name(name) or _check_cmdline(cmdline, files, url)
    if not problem and body.get("image") and "image" not in files:
        problem = BootProblem(
            BootCause.IMAGE, f"its image {image.name} has no file" if image else "its image was deleted"
        )
    version = _digest(name, cmdline, references)
    return Plan(record.uid, name, files, cmdline, version, problem, compute_set_digest(body, content))


def _filename(reference: Any) -> str:
    return str(reference.get("filename") or "") if isinstance(reference, dict) else ""


def _check_name(name: str) -> BootProblem | None:
    if name.startswith(".") or name == LOST_AND_FOUND or "/" in name or not name.isprintable():
        return BootProblem(BootCause.NAME, "its name is reserved, or begins with a dot")
    if len(name.encode()) > _MAX_NAME_BYTES:
        return BootProblem(BootCause.NAME, f"its name has more than {_MAX_NAME_BYTES} bytes")
    return None


def _check_cmdline(cmdline: str, parts: Container[str], url: str) -> BootProblem | None:
    """iPXE has no quoting. It splits a line into commands before it fills in variables, so those add no command."""
    words = _kernel_words(cmdline, parts)
    if re.search(r"[\x00-\x1f\x7f-\x9f]", cmdline):
        reason = "has a control character"
    elif cmdline.rstrip(" ").endswith("\\"):
        reason = "ends with a backslash"
    elif word := next((word for word in words if word in (";", "&&", "||")), None):
        reason = f"has the word {word}, which ends a command of iPXE"
    elif any(word.startswith("#") for word in words):  # The rest of that word may be a secret.
        reason = "has a word that begins with #, which ends a command of iPXE"
    elif len(" ".join(words).replace(_IMAGE_URL, f"{_set_url(url)}/image").encode()) > MAX_CMDLINE_BYTES:
        reason = f"would have more than {MAX_CMDLINE_BYTES} bytes"
    else:
        return None
    return BootProblem(BootCause.CMDLINE, f"its cmdline {reason}")


def render_set(name: str, cmdline: str, targets: Mapping[str, str], url: str) -> tuple[str, str]:
    """Return the ID and the script of the set with these links."""
    base = _set_url(url)
    # Without `imgfree`, the kernel would also get the files of an attempt that has failed.
    lines = ["#!ipxe", "set attempt:int32 1", ":load", "imgfree"]
    if "image" in targets:
        lines.append(f"set image-url {base}/image")
    steps = [" ".join(["kernel", f"{base}/kernel", *_kernel_words(cmdline, targets)])]
    if "initramfs" in targets:
        steps.append(f"initrd {base}/initramfs")
    lines += [f"{step} || goto failed" for step in (*steps, "boot")]
    script = "\n".join([*lines, _RETRY])
    set_id = compute_tag(name) + _digest(script, targets)[TAG_LENGTH:]
    return set_id, script.replace(_OWN_ID, set_id)


def is_as_written(set_id: str, script: str, targets: Mapping[str, str]) -> bool:
    """Return whether a set is what `render_set` has returned. This needs no records, so it works for a former set."""
    return _digest(script.replace(set_id, _OWN_ID), targets)[TAG_LENGTH:] == set_id[TAG_LENGTH:]


def _kernel_words(cmdline: str, parts: Container[str]) -> list[str]:
    """With UEFI, the kernel finds its initramfs by `initrd=`. That comes first: words after `--` are for init."""
    return [*([OWN_INITRD] if "initramfs" in parts else []), *split_cmdline(cmdline).kept]


def _set_url(url: str) -> str:
    return f"{url}/{SETS}/{_OWN_ID}"


def _digest(*values: object) -> str:
    return hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:ID_LENGTH]
