"""Findings about jobs that have raised an unexpected exception."""

from collections.abc import Sequence
from itertools import groupby

from agent.base.jobs.monitor import JobFailure
from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import join_some
from agent.doctor.finding import THIS_HEAD, Finding, failed

JOBS_CHECK = "jobs"
_TODO = Message(t"report this as a bug, with the traceback from `{ctl('logs', '--priority', 'error')}`")


def check_jobs(failures: Sequence[JobFailure]) -> list[Finding]:
    """Return a finding for each job that has failed. `failures` are sorted by job."""
    return [_describe(job, list(of_job)) for job, of_job in groupby(failures, lambda failure: failure.job)]


def _describe(job: str, failures: Sequence[JobFailure]) -> Finding:
    subjects = [failure.subject for failure in failures if failure.subject]
    exceptions = join_some(sorted({failure.exception for failure in failures}))
    about = Message(t" for {join_some(subjects)}") if subjects else ""
    detail = Message(t"the job `{job}` failed{about} with an internal error ({exceptions}), so its result is not known")
    items = [job, *(f"{job}: {subject}" for subject in subjects)]
    return failed(JOBS_CHECK, THIS_HEAD, detail, _TODO, cause="job-failed", items=items)
