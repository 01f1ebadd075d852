"""The finding about a path of `[files] scan_also` that the site has configured, and that the agent cannot read."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, command
from agent.config import LiveConfig
from agent.config.scan_places import PlaceProblem, find_place_problem
from agent.config.sections import TFTP_ROOTS
from agent.config.system_files import AGENT_USER
from agent.doctor.doctor import DoctorCheckResult, not_known
from agent.doctor.finding import warning
from agent.files.references.roots.host_texts import HostTexts

CHECK = "scan_also"


async def examine_places(texts: HostTexts, live: LiveConfig) -> DoctorCheckResult:
    """Look only at the paths themselves. A private file below one, such as an initramfs, is usual."""
    places = live.config.files.scan_also
    if places == TFTP_ROOTS:
        return DoctorCheckResult([])
    findings = []
    for path in places:
        check = partial(_find_problem, is_optional=path in TFTP_ROOTS, is_sandboxed=live.mode.is_sandboxed)
        try:
            problem = await texts.attempt(check, texts.resolve_place(path))
        except Unavailable as err:
            return not_known(err.message)
        if problem:
            detail = f"{problem.reason}, so the files that it names may look unused"
            findings.append(warning(CHECK, path, detail, problem.advice, cause="path-unread"))
    return DoctorCheckResult(findings)


def _find_problem(path: str, *, is_optional: bool, is_sandboxed: bool) -> PlaceProblem | None:
    try:
        return find_place_problem(path, is_optional=is_optional, is_sandboxed=is_sandboxed)
    except PermissionError:
        real = Path(os.path.realpath(path))
    closed = [above for above in reversed(real.parents) if not os.access(above, os.X_OK, effective_ids=True)]
    # An ACL, because the group often belongs to a daemon, and the file may have a key that others must not read.
    grant = command("setfacl", "-m", f"u:{AGENT_USER}:rX", *closed, real, root=True)
    return PlaceProblem(f"{path} is not readable for the agent", Message("with the package acl, run `{}`", grant))
