"""Reads the mode of SELinux and the labels of files. It uses no library, so that `cw-headctl doctor` can import it."""

import os
from pathlib import Path

ENFORCE_FILE = Path("/sys/fs/selinux/enforce")

_MOVED_TYPES = frozenset({"admin_home_t", "user_home_t", "user_home_dir_t", "user_tmp_t", "tmp_t"})
"""What a file keeps when it is moved from a home directory or from /tmp."""
_FALLBACK_TYPES = frozenset({"var_t", "default_t", "mnt_t", "unlabeled_t"})
"""What a path has until someone labels it, such as /srv/images, /data, /mnt/store or a newly formatted disk."""
WRONG_TYPES = _MOVED_TYPES | _FALLBACK_TYPES
"""Not meant for the files of any service. Any other type may be right in a site's policy."""


def is_enforcing(enforce_file: Path = ENFORCE_FILE) -> bool:
    """Return whether SELinux is known to enforce its policy. Blocks."""
    try:
        return enforce_file.read_bytes().strip() == b"1"
    except OSError:
        return False


def read_type(path: Path) -> str | None:
    """Return the type in the label of a file, or of a symbolic link itself. None if it is unknown. Blocks."""
    try:
        label = os.getxattr(path, "security.selinux", follow_symlinks=False)
    except OSError:
        return None
    fields = label.rstrip(b"\0").decode(errors="replace").split(":")  # user:role:type:level
    return fields[2] if len(fields) > 2 else None


def is_enabled_or_configured(
    enforce_file: Path = ENFORCE_FILE, config_file: Path = Path("/etc/selinux/config")
) -> bool:
    """Return whether SELinux is enabled, or will be after the next boot, as in an image. Permissive counts. Blocks."""
    if os.path.exists(enforce_file):
        return True
    try:
        lines = config_file.read_text("utf-8", errors="replace").lower().splitlines()
    except OSError:
        return False
    settings = (line.partition("=") for line in lines)
    modes = (value.lstrip(" \t\"'") for name, _, value in settings if name.strip() == "selinux")
    return any(mode.startswith(("enforcing", "permissive")) for mode in modes)
