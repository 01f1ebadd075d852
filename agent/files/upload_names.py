"""The names that the agent gives to uploaded files, such as `compute.content.5d41402a.9f86d081884c7d65`. Pure.

The parts are the object's name, its field, a random number and the beginning of the file's checksum. So a record shows
by `filename` and `chksum` alone that its file was uploaded, and needs no field for that.
"""

import re

from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, parse_checksum

NONCE_BYTES = 4
DIGITS = 16

_MAX_LABEL = 64
_NAME = re.compile(rf"[\w-]+\.[a-z]+\.[0-9a-f]{{{2 * NONCE_BYTES}}}\.([0-9a-f]{{{DIGITS}}})", re.ASCII)


def upload_name(object_name: str, field: str, nonce: str, checksum: Checksum) -> str:
    """Return the name of an upload. `nonce` is `NONCE_BYTES` random bytes in hexadecimal.

    The name needs no quoting in a URL, a shell or a kernel command line.
    """
    return f"{name_prefix(object_name, field)}.{nonce}.{checksum.digits[:DIGITS]}"


def name_prefix(object_name: str, field: str) -> str:
    """Return how the names of the uploads to a field begin, such as `compute.content`."""
    label = re.sub(r"\W+", "-", object_name, flags=re.ASCII)[:_MAX_LABEL].strip("-") or "file"
    return f"{label}.{field}"


def prefix_in_name(upload: str) -> str:
    """Return the `name_prefix` with which an upload's name was made."""
    return upload.rsplit(".", 2)[0]


def is_uploaded(filename: object, chksum: object) -> bool:
    """Return whether these fields of a record are those of a file that was uploaded through an agent."""
    name = _NAME.fullmatch(filename) if isinstance(filename, str) else None
    checksum = parse_checksum(chksum)
    if name is None or checksum is None:
        return False
    return checksum.algorithm == DEFAULT_ALGORITHM and checksum.digits.startswith(name[1])


def digits_in_name(filename: str) -> str | None:
    """Return the first `DIGITS` of the checksum that an upload had. None for any other name."""
    name = _NAME.fullmatch(filename)
    return name[1] if name else None


def is_upload_name(filename: str) -> bool:
    """Return whether an agent has made this name."""
    return _NAME.fullmatch(filename) is not None


def contradicts_name(filename: str, checksum: Checksum) -> bool:
    """Return whether this is the name of an upload that had another checksum."""
    is_comparable = is_upload_name(filename) and checksum.algorithm == DEFAULT_ALGORITHM
    return is_comparable and not is_uploaded(filename, str(checksum))
