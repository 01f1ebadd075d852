"""The modules that a Python lacks if it was compiled without some headers.

packaging/scripts/copy-python runs this file by itself, so it imports nothing of the agent.
"""

import importlib
import platform
from contextlib import suppress
from typing import NamedTuple

_HEADERS = {
    "_bz2": ("libbz2-dev", "bzip2-devel"),
    "_ctypes": ("libffi-dev", "libffi-devel"),
    "_lzma": ("liblzma-dev", "xz-devel"),
    "_sqlite3": ("libsqlite3-dev", "sqlite-devel"),
    "_ssl": ("libssl-dev", "openssl-devel"),
    "zlib": ("zlib1g-dev", "zlib-devel"),
    "_zstd": ("libzstd-dev", "libzstd-devel"),
}
"""For each extension module that the agent needs, the package with its headers on Debian, and on RHEL."""
NEEDED_MODULES = tuple(_HEADERS)


class MissingModules(NamedTuple):
    """What a Python lacks, and how it gets that."""

    detail: str
    todo: str


def is_debian() -> bool:
    """Return whether this system is Debian, or derived from it."""
    with suppress(OSError):
        release = platform.freedesktop_os_release()
        return "debian" in (release["ID"], *release.get("ID_LIKE", "").split())
    return False


def find_missing_modules() -> MissingModules | None:
    """Try the modules in this process. None if it has all."""
    missing = [name for name in NEEDED_MODULES if not _can_import(name)]
    if not missing:
        return None
    names = " and no ".join(name.lstrip("_") for name in missing)
    packages = " ".join(_HEADERS[name][0 if is_debian() else 1] for name in missing)
    return MissingModules(f"this Python has no module {names}", f"install {packages}, and compile that Python again")


def _can_import(name: str) -> bool:
    try:
        importlib.import_module(name)
    except ImportError:
        return False
    return True
