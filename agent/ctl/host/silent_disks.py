"""Finds directories whose disk hangs, so that a command can leave them alone."""

import os
import shlex
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from agent.base.waiting import wait_until
from agent.config import Config
from agent.config.system_files import SERVICE_UNIT, read_drop_ins
from agent.doctor.disk_findings import silent_disk
from agent.doctor.finding import Finding

_TIMEOUT = 5.0
"""Seconds."""


def list_unfinished(calls: Sequence[Callable[[], object]]) -> list[bool]:
    """Make the calls at the same time, and tell for each whether it hangs. The exit does not wait for them."""
    threads = [threading.Thread(target=call, daemon=True) for call in calls]
    for thread in threads:
        thread.start()
    wait_until(lambda: not any(thread.is_alive() for thread in threads), _TIMEOUT)
    return [thread.is_alive() for thread in threads]


def check_disks(config: Config | None) -> list[Finding]:
    """Return a finding for each directory that does not answer. Without `config`, the drop-in names the store."""
    directories = {"file store": config.files.root if config else _read_applied_store()}
    if config is not None:
        directories["state directory"] = config.state.directory
        directories["boot directory"] = config.boot_directory
    unfinished = list_unfinished([partial(_touch, path) for path in directories.values()])
    return [silent_disk(*named) for named, hangs in zip(directories.items(), unfinished, strict=True) if hangs]


def _touch(directory: Path | None) -> None:
    if directory is not None:
        with suppress(OSError):
            os.statvfs(directory)


def _read_applied_store() -> Path | None:
    for line in (read_drop_ins()[SERVICE_UNIT] or "").splitlines():
        if line.startswith("ReadWritePaths="):
            with suppress(ValueError):
                return Path(shlex.split(line)[0].removeprefix("ReadWritePaths=-").replace("%%", "%"))
    return None
