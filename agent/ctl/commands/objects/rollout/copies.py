"""How many heads have the files of an object, and the wait of `--wait` until all do."""

import time
from collections import defaultdict
from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.base.text.advice import Message, Text, ctl, head, operands
from agent.copies.wire import LIST_HOLDERS, SHOW_JOB, SYNC, FileHolders, SyncRequest
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import request_roster
from agent.ctl.commands.objects.lookup import get_object
from agent.ctl.commands.objects.records import IMAGE, ReceivedObject
from agent.ctl.commands.objects.results import CopyCount, Rollout
from agent.ctl.commands.objects.rollout.polling import ANSWER_TIMEOUT, STALL_TIMEOUT, PollTimer
from agent.ctl.display.errors import CliError
from agent.ctl.display.formats import format_count
from agent.peers.head_status import HeadState

_DOING = "ask which heads have the files"


class HolderReport(Struct, frozen=True):
    """The uids of the heads that store files, each with why it did not answer, and the holders by filename."""

    heads: dict[str, str | None]
    files: dict[str, FileHolders]

    def holders_of(self, filename: str) -> FileHolders:
        """Return the holders of a file. One that the report lacks has none."""
        return self.files.get(filename, FileHolders(filename))


class FetchObstacle(Struct, frozen=True):
    """Why a head does not get a file. `is_final`: to wait does not help."""

    reason: Text
    is_final: bool = False
    is_off: bool = False
    """The head is in maintenance, and gets the file when it returns."""


def count_copies(agent: AgentEndpoint, filenames: Mapping[str, str]) -> CopyCount:
    """Return the holders of files, which are given by field. It never fails, because the change is already made."""
    if not filenames:
        return CopyCount()
    try:
        report = _request_holders(agent)
    except CliError as err:
        return CopyCount(failure=err.reason)
    return CopyCount({field: report.holders_of(filename) for field, filename in filenames.items()}, len(report.heads))


def wait_for_copies(agent: AgentEndpoint, stored: ReceivedObject, stall_timeout: float = STALL_TIMEOUT) -> Rollout:
    """Wait until all heads have the files of an object, and those of its image. It skips heads that are off.

    Raises CliError when the heads that lack a file get no further, or after `agent.timeout`.
    """
    filenames = _list_needed_files(agent, stored)
    if not filenames:
        return Rollout(None)
    watch = _HeadWatch(agent)
    last_poll = time.monotonic()
    timer = PollTimer(last_poll, agent.timeout)
    stalled_for: dict[str, float] = defaultdict(float)
    while True:
        report = _request_holders(agent)
        lacking = watch.find_lacking(report, filenames)
        are_off = all(obstacle and obstacle.is_off for obstacle in lacking.values())
        if not lacking or (are_off and len(lacking) < len(report.heads)):
            return Rollout(len(report.heads), skipped=list(lacking))
        now = time.monotonic()
        blocked = {uid: obstacle for uid, obstacle in lacking.items() if obstacle}
        for uid in blocked:
            # The time is never reset: a sync that fails again and again looks like progress at each start.
            stalled_for[uid] += now - last_poll
        stuck = [uid for uid, obstacle in blocked.items() if obstacle.is_final or stalled_for[uid] >= stall_timeout]
        if now >= timer.deadline or len(stuck) == len(lacking):
            raise _give_up(stored, len(report.heads), lacking)
        timer.sleep(now)
        last_poll = now


def _list_needed_files(agent: AgentEndpoint, stored: ReceivedObject) -> list[str]:
    files = list(stored.files.values())
    if stored.image_uid:
        files += get_object(agent, IMAGE, stored.image_uid, "wait for its image").files.values()
    return list(dict.fromkeys(file.filename for file in files))


def _request_holders(agent: AgentEndpoint) -> HolderReport:
    reply = request(agent, LIST_HOLDERS, doing=_DOING, timeout=ANSWER_TIMEOUT)
    heads = {uid: answer.reason for uid, answer in reply.meta["heads"].items()}
    return HolderReport(heads, {file.filename: file for file in reply.data})


def _give_up(stored: ReceivedObject, total: int, obstacles: Mapping[str, FetchObstacle | None]) -> CliError:
    timed_out = FetchObstacle("it did not finish before --timeout expired")
    reasons = [
        Message(t" {head(uid, 'Head ')}: {(obstacle or timed_out).reason}.") for uid, obstacle in obstacles.items()
    ]
    count = f"{total - len(obstacles)} of {format_count(total, 'head')}"
    wait = ctl(stored.kind.plural, "set", stored.argument, "--wait")
    again = Message(t" To wait again: {wait}")
    reason = Message(t"{stored.label} is recorded, but its files are only on {count}.")
    return CliError(Message.of(reason, *reasons, again), code="not-ready")


class _HeadWatch:
    """Follows the heads that lack files. It starts a sync on one that does not fetch a file by itself."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._jobs: dict[str, str] = {}
        """The ids of the running syncs, by the uid of their head."""

    def find_lacking(self, report: HolderReport, filenames: Sequence[str]) -> dict[str, FetchObstacle | None]:
        """Return the uids of the heads that lack one of the files, each with its obstacle if it has one."""
        files = [report.holders_of(filename) for filename in filenames]
        lacking = {}
        for uid, silence in report.heads.items():
            if absent := [file for file in files if uid not in file.present]:
                lacking[uid] = self._find_obstacle(uid, absent, silence)
        return lacking

    def _find_obstacle(self, uid: str, files: list[FileHolders], silence: str | None) -> FetchObstacle | None:
        """Return what keeps a head from getting these files. None while it works on them."""
        if silence:
            roster = request_roster(self._agent, _DOING, ANSWER_TIMEOUT)
            is_off = uid in roster.list_off()
            return FetchObstacle(silence, is_off or roster.heads.get(uid, {}).get("state") == HeadState.DOWN, is_off)
        if damaged := [file.filename for file in files if uid in file.damaged]:
            repair = ctl("--head", uid, "files", "sync", *operands(*damaged))
            return FetchObstacle(
                Message(t"its copy of {damaged[0]} differs. To replace it, run `{repair}`"), is_final=True
            )
        if missing := tuple(file.filename for file in files if uid in file.missing):
            return self._sync(uid, missing)
        if unknown := [file.filename for file in files if uid not in (*file.fetching, *file.unread)]:
            return FetchObstacle(f"it cannot check its copy of {unknown[0]}, or another command has replaced the file")
        return None

    def _sync(self, uid: str, filenames: tuple[str, ...]) -> FetchObstacle | None:
        """Start a sync on a head, or poll the one that runs. Return None while it runs."""
        agent = self._agent.on(uid)
        doing = "fetch the files"
        running = self._jobs.pop(uid, None)
        try:
            if running:
                job = request(agent, SHOW_JOB.at(running), doing=doing, timeout=ANSWER_TIMEOUT).data
            else:
                body = SyncRequest(filenames)
                job = request(agent, SYNC, body, doing=doing, timeout=ANSWER_TIMEOUT).data
        except CliError as err:
            return FetchObstacle(err.reason)
        if job.running:
            self._jobs[uid] = job.id
            return None
        if failed := next((file for file in job.files if file.cause), None):
            return FetchObstacle(Message(t"it cannot fetch {failed.filename}: {failed.explanation}"))
        return FetchObstacle(Message.from_steps(job.reason_steps, job.reason or "it still reports a missing file"))
