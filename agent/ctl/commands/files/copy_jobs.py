"""Runs a sync or a verification as a job of the agent, and shows its progress."""

import contextlib
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from agent.base.api.endpoint import Endpoint
from agent.base.text.advice import Message
from agent.copies.wire import CANCEL_JOB, SHOW_JOB, JobStatus, Outcome
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.display.output import can_redraw
from agent.ctl.display.progress import Transfer, show_transfer

_LONG_POLL = 20
"""Seconds for which the agent may delay its answer. Each request to another head is a line in the journal."""
_CANCEL_TIMEOUT = 5.0


class JobResult(Struct, frozen=True):
    """The files of a finished job. `raw_files` has them undecoded for --json, in the same order."""

    files: Sequence[Outcome]
    raw_files: Sequence[object]
    meta: Mapping[str, Any]
    """That of the answer which started the job."""

    def updated(self, filenames: Iterable[str], later: JobResult) -> JobResult:
        """Replace these files by the result of a later job, which comes last."""
        replaced = set(filenames)
        others = [index for index, file in enumerate(self.files) if file.filename not in replaced]
        files = [self.files[index] for index in others]
        raw_files = [self.raw_files[index] for index in others]
        return JobResult([*files, *later.files], [*raw_files, *later.raw_files], later.meta)


def run_job[Body](
    agent: AgentEndpoint, endpoint: Endpoint[JobStatus, Body, Any], body: Body, doing: str, *, may_draw: bool = True
) -> JobResult:
    """Start a job, and wait for its end. Ctrl-C ends the job, too. Raises CliError."""
    reply = request(agent, endpoint, body, doing=doing)
    job = reply.data
    meta = reply.raw_meta
    draws = may_draw and can_redraw(sys.stderr)
    poll = SHOW_JOB.at(job.id)
    if not draws and not agent.timeout:
        poll = poll.query(wait=_LONG_POLL)
    try:
        while job.running:
            step = _name_step(job)
            with _show_step(job, draws=draws) as transfer:
                while job.running and _name_step(job) == step:
                    if job.progress:
                        transfer.update(job.progress.done, job.progress.total)
                    reply = request(agent, poll, doing=doing)
                    job = reply.data
    except KeyboardInterrupt:
        with contextlib.suppress(CliError):
            request(agent, CANCEL_JOB.at(job.id), doing="end the job", timeout=_CANCEL_TIMEOUT)
        raise
    if job.reason:
        with after_changes(job.changed):
            raise CliError(Message(t"cannot {doing}: {Message.from_steps(job.reason_steps, job.reason)}"))
    return JobResult(job.files, reply.raw_data["files"], meta)


def _show_step(job: JobStatus, *, draws: bool) -> contextlib.AbstractContextManager[Transfer]:
    """Show a progress bar for the current step on the current file."""
    if draws and job.progress:
        return show_transfer(_name_step(job), job.progress.total)
    return contextlib.nullcontext(Transfer(None))


def _name_step(job: JobStatus) -> str:
    if job.progress is None:
        return ""
    return f"{job.progress.step} {job.progress.filename}"
