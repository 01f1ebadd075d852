"""The oldest supported versions of other software. docs/reference/supported-systems.md has the same table."""

import os
import re
import ssl
from contextlib import suppress

MINIMUM_VERSIONS = {
    "SQLite": "3.34",
    "systemd": "252",
    "polkit": "0.117",
    "OpenSSL": "3.0",
    "glibc": "2.34",
    "Linux": "5.14",
    "etcd": "3.4.17",
}
"""Those of RHEL 9.2. The JSON gateway of an older etcd cannot answer with more than 4 MiB."""
_VERSION = re.compile(r"\d{1,20}(\.\d{1,20})*")


def describe_unsupported(name: str, version: str) -> str | None:
    """Return one line if a version is below the minimum. `version` is any text whose first number is the version."""
    found = _VERSION.search(version)
    minimum = MINIMUM_VERSIONS[name]
    if found is None or is_at_least(version, minimum):
        return None
    return f"the agent needs {name} {minimum} or newer, and this machine has {found[0]}"


def is_at_least(version: str, minimum: str) -> bool:
    """Return whether the first number in a text, such as `0.16.0`, is this version or a later one."""
    found = _VERSION.search(version)
    return found is not None and _to_numbers(found[0]) >= _to_numbers(minimum)


def list_unsupported() -> list[str]:
    """Return a line for each of the kernel, OpenSSL and glibc that is below its minimum."""
    versions = {"OpenSSL": ssl.OPENSSL_VERSION, "Linux": os.uname().release}
    with suppress(ValueError, OSError):  # Another C library.
        versions["glibc"] = os.confstr("CS_GNU_LIBC_VERSION") or ""
    return [line for name, version in versions.items() if (line := describe_unsupported(name, version))]


def _to_numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))
