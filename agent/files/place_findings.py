"""The findings about `[files] scan_also`: menus that the agent cannot read, and a TFTP root that the key leaves out."""

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from agent.base.errors import Unavailable
from agent.base.host.names import SERVICE_UNIT
from agent.base.text.advice import Message, systemctl
from agent.base.threads import Threads
from agent.config import LiveConfig
from agent.config.sections import TFTP_ROOTS
from agent.doctor.doctor import CHECK_TIMEOUT, DoctorCheckResult
from agent.doctor.finding import Finding, warning
from agent.files.blockers import Blocker
from agent.files.findings import RESCAN_UNUSED, is_store_repaired, search_again
from agent.files.references.match.menus import is_menu, is_named_like_binary
from agent.files.references.roots.host_texts import HostTexts
from agent.files.unused.file_service import FileService

CHECK = "scan_also"
_MAX_FINDINGS = 20
_MAX_DIRECTORIES = 200
"""Of a TFTP root that is left out. So many are searched for a menu, the upper levels first."""


class PlaceChecks:
    """A witness is silent: it has no files, but may have the configuration of the heads."""

    def __init__(self, texts: HostTexts, files: FileService, live: LiveConfig, is_witness: Callable[[], bool]) -> None:
        self._texts = texts
        self._files = files
        self._live = live
        self._is_witness = is_witness
        self._thread = Threads("TFTP roots")
        """Not that of the search: the site may have left a path out because it hangs."""

    async def examine(self) -> DoctorCheckResult:
        """Report what stops a cleanup, as the last search has found it. If that has changed, try a new search."""
        if self._is_witness() or not self._live.config.files.depends_on_menus:
            return DoctorCheckResult([])
        is_current, omitted = await asyncio.gather(self._refresh(), self._find_omitted_roots())
        findings = [*check_blockers(self._files.totals.menu_blockers), *map(describe_omitted_root, omitted or ())]
        return DoctorCheckResult(findings, is_complete=is_current and omitted is not None)

    async def _refresh(self) -> bool:
        """Return whether the last search still holds. The finding about the file store tells why one has failed."""
        totals = self._files.totals
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(0.8 * CHECK_TIMEOUT):
                if not totals.succeeded:
                    await self._files.first_scan.wait()
                if await is_store_repaired(self._files):
                    await search_again(self._files)
                if totals.failure is None and await self._texts.take_stamp(totals.menu_blockers) != totals.menu_stamp:
                    await search_again(self._files)
                return totals.failure is None
        return False

    async def _find_omitted_roots(self) -> list[str] | None:
        """Return None if a disk does not answer."""
        configured = self._live.config.files.scan_also
        roots = [self._live.mode.resolve_place(root) for root in TFTP_ROOTS if root not in configured]
        if not configured or not roots:
            return []
        places = list(map(self._live.mode.resolve_place, configured))
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_TIMEOUT / 2):
                return await self._thread.run(lambda: [root for root in roots if _is_omitted(root, places)])
        return None


def check_blockers(blockers: Sequence[Blocker]) -> list[Finding]:
    """Return a finding for each path. The last one also stands for the paths that have none."""
    findings = []
    for number, blocker in enumerate(blockers[:_MAX_FINDINGS], start=1):
        others = [other.path for other in blockers[number:]] if number == _MAX_FINDINGS else []
        detail = f"{blocker.path} {blocker.effect}. Until that is fixed, a cleanup is refused"
        if others:
            detail += f". {len(others)} more paths are unread"
        findings.append(
            warning(CHECK, blocker.path, detail, blocker.remedy, RESCAN_UNUSED, cause="path-unread", items=others)
        )
    return findings


def describe_omitted_root(root: str) -> Finding:
    """Report a default TFTP root with menus that the agent does not read."""
    detail = f"{root} has menus, but [files] scan_also leaves it out. So files that they name may look unused"
    todo = Message(t"add {root} to [files] scan_also, then run `{systemctl('reload', SERVICE_UNIT)}`")
    return warning(CHECK, root, detail, todo, cause="tftp-root-omitted")


def _is_omitted(root: str, places: Sequence[str]) -> bool:
    """Return whether a directory has menus, and no path is at, below or above it. Blocks."""
    if not _has_menus(root):
        return False
    own = {Path(root), Path(os.path.realpath(root))}
    others = {form for place in places for form in (Path(place), Path(os.path.realpath(place)))}
    return not any(one.is_relative_to(other) or other.is_relative_to(one) for one in own for other in others)


def _has_menus(root: str) -> bool:
    directories = [root]
    for directory in islice(directories, _MAX_DIRECTORIES):  # The list grows in this loop.
        with suppress(OSError), os.scandir(directory) as scan:
            for entry in (entry for entry in scan if not entry.name.startswith(".")):
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
                elif is_menu(entry.path) and not is_named_like_binary(entry.path):
                    return True
    return False
