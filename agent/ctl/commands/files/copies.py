"""cw-headctl files verify and files sync."""

from msgspec import UNSET

from agent.copies.wire import SYNC, VERIFY, CopyState, SyncRequest, VerifyRequest
from agent.ctl.commands.files import copy_views as views
from agent.ctl.commands.files.copy_jobs import JobResult, run_job
from agent.ctl.commands.files.results import Copies, SyncPlan
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import degraded_if
from agent.ctl.display.result import Result

_SYNC = "sync the files"


def verify(arguments: Arguments) -> Result[Copies]:
    """Read the files. Degraded if some differ or are missing."""
    body = VerifyRequest(tuple(arguments.filename))
    # --all-heads verifies on all heads at once, and their progress bars would overwrite each other.
    job = run_job(arguments.agent, VERIFY, body, "verify the files", may_draw=not arguments.all_heads)
    copies = Copies(job.files)
    status = degraded_if(copies.faulty)
    return Result(copies, views.verified, json={"files": job.raw_files}, exit_status=status, changed=False)


def sync(arguments: Arguments) -> Result[SyncPlan] | Result[Copies]:
    """Fetch the missing files. Ask before a file that differs is replaced."""
    body = SyncRequest(tuple(arguments.filename), rate=arguments.rate)
    job = run_job(arguments.agent, SYNC.query(dry_run=True), body, _SYNC)
    plan = _plan_sync(arguments, job)
    if plan.value.filenames:
        if arguments.dry_run:
            return plan
        if plan.value.repairs:
            arguments.display.confirm("repair the files", plan)
        job = job.updated(plan.value.filenames, _transfer(arguments, plan.value, job))
    copies = Copies(job.files)
    status = degraded_if(copies.faulty)
    changed = any(file.action for file in copies.files)
    return Result(copies, views.synced, json={"files": job.raw_files}, exit_status=status, changed=changed)


def _plan_sync(arguments: Arguments, dry_run: JobResult) -> Result[SyncPlan]:
    copies = Copies(dry_run.files)
    due = copies.transferable
    if arguments.no_repair:
        due = [file for file in due if file.state is not CopyState.DAMAGED]
    filenames = tuple(file.filename for file in due)
    repairs = tuple(file.filename for file in due if file.state is CopyState.DAMAGED)
    plan = SyncPlan(copies, filenames, repairs, arguments.agent.head_name)
    as_json = {"files": dry_run.raw_files, "planned": filenames}
    return Result(plan, views.sync_plan, json=as_json, changed=False, to_confirm=frozenset(repairs))


def _transfer(arguments: Arguments, plan: SyncPlan, dry_run: JobResult) -> JobResult:
    replaceable = plan.repairs
    # A missing file can come back from the trash meanwhile, and differ. Only an agreement in advance covers that.
    if arguments.yes and not arguments.no_repair and arguments.display.shown_items is None:
        replaceable = plan.filenames
    # A file can also be rebuilt meanwhile. Its name in the plan is not the operator's consent to undo that.
    body = SyncRequest(plan.filenames, replaceable, arguments.rate, dry_run.meta.get("keep_rebuilt", UNSET))
    return run_job(arguments.agent, SYNC, body, _SYNC)
