"""Whether nodes can boot from this head what the records say."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from agent.base.text.advice import Command, Message, Text, command, ctl, operands, systemctl
from agent.base.text.formatting import join_some
from agent.boot.directory import SetCondition, SetState
from agent.boot.former_sets import FormerSets, OtherImage
from agent.boot.keeper import JOB, BootKeeper, DirectoryError, DirectoryHangs, RoundResult
from agent.boot.labels import WrongLabel, relabel_command
from agent.boot.plan import BootCause, BootProblem
from agent.config import LiveConfig
from agent.config.system_files import AGENT_UNIT, AGENT_USER
from agent.doctor.disk_findings import silent_disk
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, Finding, as_item, failed, ok, warning
from agent.files.objects.links import label
from agent.files.paths import escape_non_utf8

CHECK = "boot directory"
PATIENCE = 60.0
"""Seconds for which a set may await files that are being copied or verified."""


_Group = list[tuple[SetState, BootProblem]]
"""The sets that share one finding."""


class Explanation(Struct, frozen=True):
    """What the records add to a round, by the uid of the boot configuration."""

    other_images: Mapping[str, OtherImage] = {}
    ways_back: Mapping[str, Command] = {}


def check_outcome(outcome: RoundResult, root: Path, explanation: Explanation | None = None) -> list[Finding]:
    """Return the findings of a round."""
    if isinstance(outcome.error, DirectoryHangs):
        return [silent_disk(CHECK, root)]
    if outcome.error:
        return [_report_error(outcome.error.message, root, is_own=isinstance(outcome.error, DirectoryError))]
    update, findings = outcome.update, []
    if update.overlaps_store:
        detail = Message(t"{root} is not kept up to date: by a symbolic link, it overlaps the file store")
        return [failed(CHECK, THIS_HEAD, detail, "change that link, or [boot] directory", cause="boot-overlap")]
    if update.foreign:
        detail = Message(t"{root} is not kept up to date: the agent has not made {join_some(update.foreign)}")
        todo: Text = "move that out of the directory, or change [boot] directory"
        return [failed(CHECK, THIS_HEAD, detail, todo, cause="boot-foreign", items=update.foreign)]
    if update.closed:
        items = [escape_non_utf8(str(path)) for path in update.closed]
        chmod = command("chmod", "o+x", *update.closed, root=True)
        detail = Message(
            t"the web server may be unable to read the boot sets: not all users may enter {Path(items[0])}"
        )
        todo = Message(
            t"unless it has access already, admit its user: `{update.admit_command}`. Without ACLs, admit all "
            t"users: `{chmod}`"
        )
        findings.append(warning(CHECK, THIS_HEAD, detail, todo, cause="boot-closed", items=items))
    if update.wrong_labels:
        findings.append(_report_labels(update.wrong_labels))
    findings += [
        _report_sets(group, explanation or Explanation(), update.reopen_command) for group in _group_problems(outcome)
    ]
    if names := sorted(state.plan.name for state in update.states if not state.problem and state.plan.lacks_image):
        detail = Message(t"the cmdline of {join_some(names)} has {'${image-url}'}, but there is no image")
        todo = Message(t"see `{ctl('bootconfigs', 'show', *operands(names[0]))}`, and set an image or another cmdline")
        findings.append(warning(CHECK, THIS_HEAD, detail, todo, cause="boot-no-image", items=names))
    return findings or [ok(CHECK, THIS_HEAD, _count_sets(update.states))]


def _group_problems(outcome: RoundResult) -> list[_Group]:
    groups: dict[tuple[BootCause, bool, bool, SetCondition], _Group] = {}
    for state in sorted(outcome.update.states, key=lambda state: state.plan.name):
        if state.problem and not _may_wait(state, outcome):
            key = (state.problem.cause, state.problem.is_outside, state.problem.is_shut_out, state.condition)
            groups.setdefault(key, []).append((state, state.problem))
    return list(groups.values())


async def _explain(outcome: RoundResult, former_sets: FormerSets) -> Explanation:
    """A finding has one command, so only the first set of each needs its history."""
    groups = _group_problems(outcome)
    others = await former_sets.list_other_images() if groups else {}
    ways_back = {}
    for state, problem in (group[0] for group in groups):
        uid = state.plan.uid
        if problem.is_refusal and (way_back := await former_sets.find_way_back(state, others.get(uid))):
            ways_back[uid] = way_back
    return Explanation(others, ways_back)


def _count_sets(states: Sequence[SetState]) -> str:
    in_force = sum(not state.problem for state in states)
    text = f"{in_force} of {len(states)} boot sets are up to date"
    if unverified := sum(state.condition is SetCondition.UNVERIFIED for state in states):
        return f"{text}, {unverified} not verified yet"
    return text


def _may_wait(state: SetState, outcome: RoundResult) -> bool:
    return outcome.waited.get(state.plan.uid, PATIENCE) < PATIENCE and state.condition is not SetCondition.FAULTY


def _report_error(error: Message, root: Path, *, is_own: bool) -> Finding:
    if not is_own:
        detail = Message(t"the boot directory is not kept up to date: {error}")
        return warning(CHECK, THIS_HEAD, detail, "solve that problem first", cause="boot-not-updated")
    # systemd lets the agent write only to the directory that was there at its start.
    fix = ctl("config", "apply", root=True).then(command("chown", "-Rh", f"{AGENT_USER}:", root))
    fix = fix.then(command("chmod", "-R", "u+rwX", root)).then(systemctl("restart", AGENT_UNIT))
    todo = Message(t"check its disk with `{command('df', '-h', root)}`. If that has room and is writable, run `{fix}`")
    return failed(CHECK, THIS_HEAD, error, todo, cause="boot-unwritable", items=[as_item(error)])


def _report_labels(by_name: Mapping[str, Sequence[WrongLabel]]) -> Finding:
    labels = sorted({label for labels in by_name.values() for label in labels})
    items = [escape_non_utf8(str(label.path)) for label in labels]
    share = f" (1 of {len(labels)} wrong labels)" if len(labels) > 1 else ""
    detail = Message(
        t"SELinux may keep the web server from serving {join_some(sorted(by_name))}: {Path(items[0])} has the type "
        t"{labels[0].type}{share}"
    )
    fix = relabel_command(labels)
    todo = Message(t"correct the labels: `{fix}`")
    if any(label.needs_rule for label in labels):
        todo = Message(t"{todo}. If you have a rule of your own for that directory, run only restorecon")
    return warning(CHECK, THIS_HEAD, detail, todo, cause="boot-label", command=fix, items=items)


def _describe_set(state: SetState, problem: BootProblem, other: OtherImage | None) -> str:
    if other is None:
        return f"{state.plan.name} ({problem.reason})"
    served = f"image {other.served.name}" if other.served.name else f"the file {other.served.filename}"
    instead = f" instead of image {label(other.asked)}" if other.asked else ""
    return f"{state.plan.name} ({problem.reason}; they get {served}{instead})"


def _report_sets(group: _Group, explanation: Explanation, reopen_command: Command | None) -> Finding:
    names = [state.plan.name for state, _ in group]
    condition = group[0][0].condition
    cause = group[0][1].cause
    is_outside = group[0][1].is_outside
    others = explanation.other_images
    reasons = join_some([_describe_set(state, problem, others.get(state.plan.uid)) for state, problem in group])
    todo: Text = Message(t"see `{ctl('bootconfigs', 'show', *operands(names[0]))}`, and correct that field")
    fix = explanation.ways_back.get(group[0][0].plan.uid)
    if fix:
        correction = "the cmdline" if cause is BootCause.CMDLINE else "that file"
        todo = Message(t"correct {correction}, or go back: `{fix}`")
    elif cause is BootCause.PRIVATE:
        chmod = command("chmod", "o+r", *sorted({Path(problem.path) for _, problem in group}), root=True)
        fix = reopen_command if group[0][1].is_shut_out and reopen_command else chmod
        todo = Message(t"let the web server read it: `{fix}`")
    elif is_outside:
        todo = "a boot set has only files of the store. Upload that file, or mount its directory in the store"
    elif cause is BootCause.FILE:
        todo = "upload the file again, unless the finding about that file names a head with a good copy"
    elif cause is BootCause.AWAITED:
        wait = ctl("bootconfigs", "set", "--wait", *operands(names[0]))
        todo = Message(t"wait for it with `{wait}`")
    is_bootable = condition in (SetCondition.WHOLE, SetCondition.UNVERIFIED)
    if condition is SetCondition.UNVERIFIED and cause is BootCause.AWAITED:  # It may be the current set.
        detail = f"nodes get an unverified boot set of {reasons}"
    elif is_bootable:
        detail = f"nodes still get the previous boot set of {reasons}"
    elif condition is SetCondition.FAULTY:  # Someone may have changed the file on purpose, so the set stays.
        detail = f"nodes still get the faulty boot set of {reasons}, with its files as they are now"
    else:
        detail = f"no complete boot set is active for {reasons}"
    report = warning if is_bootable or is_outside or cause is BootCause.AWAITED else failed
    return report(CHECK, THIS_HEAD, detail, todo, cause=cause.value, command=fix, items=names)


def boot_checks(
    keeper: BootKeeper | None, live: LiveConfig, former_sets: FormerSets | None = None
) -> list[DoctorCheck]:
    """Return the check, if `boot.directory` is set. It waits for a new round, so a round that hangs is a finding."""

    async def check() -> DoctorCheckResult:
        if keeper is None:
            detail = "[boot] directory has no effect, because the file store is the platform's"
            todo = "remove that key, or give the agent a store of its own with [files] root"
            return DoctorCheckResult([warning(CHECK, THIS_HEAD, detail, todo, cause="boot-platform-store")])
        outcome = await keeper.look()
        if keeper.is_witness() and outcome.is_usable:
            return DoctorCheckResult([ok(CHECK, THIS_HEAD, "a witness keeps none")])
        is_waiting = any(_may_wait(state, outcome) for state in outcome.update.states)
        findings = check_outcome(outcome, keeper.root, await _explain(outcome, former_sets) if former_sets else None)
        return DoctorCheckResult(findings, is_complete=outcome.is_usable and not is_waiting)

    return [DoctorCheck(CHECK, check, JOB)] if live.config.boot.directory else []
