"""How many heads have the files of an object, and the wait of `--wait` until all do."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Mapping
from math import inf
from typing import NamedTuple

from agent.base.advice import Message, Text, ctl, head, operands
from agent.copies.wire import LIST_HOLDERS, SHOW_JOB, SYNC, FileHolders, SyncRequest
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.objects import IMAGE, ReceivedObject, get_object
from agent.ctl.display.errors import CliError
from agent.ctl.display.formats import format_count
from agent.heads.wire import LIST_HEADS
from agent.peers.head_status import HeadState

PATIENCE = 15.0
"""Seconds in all for which a head may neither have the files nor work on them. A restart of its agent takes less."""
_FIRST_PAUSE, _LAST_PAUSE = 0.1, 2.0
_ANSWER_TIMEOUT = 20.0
_DOING = "ask which heads have the files"


class HolderReport(NamedTuple):
    """The uids of the heads that store files, each with why it did not answer, and the holders by filename."""

    heads: dict[str, str | None]
    files: dict[str, FileHolders]


class FetchObstacle(NamedTuple):
    """Why a head does not get a file. `is_final`: to wait does not help."""

    reason: Text
    is_final: bool = False


def name_files(stored: ReceivedObject, fields: Collection[str]) -> dict[str, str]:
    """Return the filenames by field, for those of the fields that have a file."""
    return {field: file["filename"] for field in fields if (file := stored.fields.get(field))}


def count_copies(agent: AgentEndpoint, files: Mapping[str, str]) -> list[Text]:
    """Return a line for each file. `files` are the filenames by field. It never fails, because a change is made."""
    try:
        survey = _survey(agent) if files else HolderReport({}, {})
    except CliError as err:
        return [Message("It is not known which heads have the files: {}", err.reason)]
    lines: list[Text] = []
    for field, filename in files.items():
        holders, total = survey.files.get(filename, FileHolders(filename)), format_count(len(survey.heads), "head")
        line = f"The {field} is on {len(holders.present)} of {total}"
        line += f", being copied to {len(holders.fetching)}" if holders.fetching else ""
        line += f", not yet verified on {len(holders.unread)}." if holders.unread else "."
        sync = ctl("--all-heads", "files", "sync", *operands(filename))
        lines.append(Message("{} For the others: {}", line, sync) if holders.missing or holders.damaged else line)
    return lines


def wait_for_copies(agent: AgentEndpoint, stored: ReceivedObject, patience: float = PATIENCE) -> Text:
    """Wait until all heads have the files of an object, and those of its image. Returns a line that says so.

    Raises CliError when the heads that lack a file get no further, or after `agent.timeout`.
    """
    filenames = list(name_files(stored, stored.kind.files).values())
    if uid := stored.fields.get("image"):
        filenames += name_files(get_object(agent, IMAGE, uid, "wait for its image"), IMAGE.files).values()
    if not filenames:
        return "It has no file to wait for."
    watch, pause, last = _HeadWatch(agent), _FIRST_PAUSE, time.monotonic()
    deadline = last + (agent.timeout or inf)
    stalled: dict[str, float] = defaultdict(float)
    while True:
        survey = _survey(agent)
        files = [survey.files.get(filename, FileHolders(filename)) for filename in dict.fromkeys(filenames)]
        lacking = {uid: rest for uid in survey.heads if (rest := [one for one in files if uid not in one.present])}
        if not lacking:
            return f"Its files are on {len(survey.heads)} of {format_count(len(survey.heads), 'head')}."
        obstacles = {uid: watch.find_obstacle(uid, rest, survey.heads[uid]) for uid, rest in lacking.items()}
        now = time.monotonic()
        for uid, obstacle in obstacles.items():
            stalled[uid] += now - last if obstacle else 0.0
        if now >= deadline or all(one and (one.is_final or stalled[uid] >= patience) for uid, one in obstacles.items()):
            raise _give_up(stored, len(survey.heads), obstacles)
        time.sleep(min(pause, deadline - now))
        pause, last = min(_LAST_PAUSE, pause * 1.5), now


def _survey(agent: AgentEndpoint) -> HolderReport:
    reply = request(agent, LIST_HOLDERS, doing=_DOING, timeout=_ANSWER_TIMEOUT)
    heads = {uid: answer.reason for uid, answer in reply.meta["heads"].items()}
    return HolderReport(heads, {file.filename: file for file in reply.data})


def _give_up(stored: ReceivedObject, total: int, obstacles: Mapping[str, FetchObstacle | None]) -> CliError:
    reasons = [
        Message(
            " {}: {}.",
            head(uid, "Head "),
            obstacle.reason if obstacle else "it did not finish before --timeout expired",
        )
        for uid, obstacle in obstacles.items()
    ]
    count = f"{total - len(obstacles)} of {format_count(total, 'head')}"
    again = Message(" To wait again: {}", ctl(stored.kind.plural, "set", stored.argument, "--wait"))
    reason = Message("{} is recorded, but its files are only on {}.", stored.label, count)
    return CliError(Message.of(reason, *reasons, again), code="not-ready")


class _HeadWatch:
    """Follows the heads that lack files. It starts a sync on one that does not fetch a file by itself."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._jobs: dict[str, str] = {}

    def find_obstacle(self, uid: str, files: list[FileHolders], silence: str | None) -> FetchObstacle | None:
        """Return what keeps a head from getting these files. None while it works on them."""
        if silence:
            heads = request(self._agent, LIST_HEADS, doing=_DOING, timeout=_ANSWER_TIMEOUT).raw_data
            return FetchObstacle(silence, is_final=heads.get(uid, {}).get("state") == HeadState.DOWN)
        if damaged := [file.filename for file in files if uid in file.damaged]:
            repair = ctl("--head", uid, "files", "sync", *operands(*damaged))
            return FetchObstacle(
                Message("its copy of {} differs (to replace it: {})", damaged[0], repair), is_final=True
            )
        if missing := tuple(file.filename for file in files if uid in file.missing):
            return self._sync(uid, missing)
        if unknown := [file.filename for file in files if uid not in (*file.fetching, *file.unread)]:
            return FetchObstacle(f"it cannot check its copy of {unknown[0]}, or another command has replaced the file")
        return None

    def _sync(self, uid: str, filenames: tuple[str, ...]) -> FetchObstacle | None:
        agent, doing, running = self._agent.on(uid), "fetch the files", self._jobs.pop(uid, None)
        try:
            if running:
                reply = request(agent, SHOW_JOB.at(running), doing=doing, timeout=_ANSWER_TIMEOUT)
            else:
                body = SyncRequest(filenames)
                reply = request(agent, SYNC, body, doing=doing, timeout=_ANSWER_TIMEOUT)
        except CliError as err:
            return FetchObstacle(err.reason)
        job = reply.data
        if job.running:
            self._jobs[uid] = job.id
            return None
        if failed := next((file for file in job.files if file.cause), None):
            return FetchObstacle(Message("it cannot fetch {}: {}", failed.filename, failed.explanation))
        return FetchObstacle(Message.from_steps(job.reason_steps, job.reason or "it still reports a missing file"))
