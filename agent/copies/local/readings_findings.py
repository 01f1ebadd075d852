"""What follows if `checksums.json` cannot be read: a finding, and the refusal of cleanups."""

from pathlib import Path

from agent.base.text.advice import Message, command
from agent.config.system_files import AGENT_USER
from agent.copies.local.checker import CopyChecker
from agent.copies.local.stored_readings import LOSS_EFFECT
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, warning
from agent.files.unused.ownership import OwnersUnknown

CHECK = "checksums"


async def find_problem(checker: CopyChecker, path: Path) -> OwnersUnknown | None:
    """Try again to read the file at `path`, if that has failed. Return the problem, or None."""
    error = await checker.load_readings()
    if error is None:
        return None
    if isinstance(error, PermissionError):
        chown = command("chown", "-h", f"{AGENT_USER}:", path, root=True)
        give_back = chown.then(command("chmod", "u+rw", path, root=True))
        remedy = Message(t"run `{give_back}`")
    else:
        give_up = command("mv", path, f"{path}.unreadable", root=True)
        remedy = Message(t"repair its disk. If the file is lost, run `{give_up}`. Then {LOSS_EFFECT}")
    return OwnersUnknown(path, Message(t"cannot be read ({error.strerror})"), remedy)


async def examine_readings(checker: CopyChecker, path: Path) -> DoctorCheckResult:
    """Report a file that cannot be read."""
    unknown = await find_problem(checker, path)
    if unknown is None:
        return DoctorCheckResult([])
    detail = Message(t"{path} {unknown.effect}. Until that is fixed, a cleanup is refused")
    return DoctorCheckResult([warning(CHECK, THIS_HEAD, detail, unknown.remedy, cause="checksums-unreadable")])
