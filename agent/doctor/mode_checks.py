"""The doctor's checks as they apply in the agent's mode."""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial

from agent.base.text.advice import Text
from agent.config.mode import Mode
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, Finding, ok, reword


def adapt_checks(checks: Iterable[DoctorCheck], mode: Mode) -> list[DoctorCheck]:
    """Return checks that have no finding about what the mode lacks, and that name commands which work in it."""
    adapted = [replace(check, run=partial(_run, check, mode)) for check in checks]
    return [*(DoctorCheck(name, partial(_note, name, text)) for name, text in mode.notes.items()), *adapted]


async def _note(name: str, text: Text) -> DoctorCheckResult:
    return DoctorCheckResult([ok(name, THIS_HEAD, text)])


async def _run(check: DoctorCheck, mode: Mode) -> DoctorCheckResult:
    result = await check.run()
    findings = [_adapt(finding, mode) for finding in result.findings if finding.check not in mode.absent_parts]
    return replace(result, findings=findings)


def _adapt(finding: Finding, mode: Mode) -> Finding:
    """Adapt the advice. A command that only works on a head is left out."""
    if (adapt := mode.adapt_command) is None:
        return finding
    detail, todo = finding.description, finding.advice
    replaced = [str(one) for one in (*detail.commands, *todo.commands) if adapt(one) != one]
    adapted = reword(finding, detail=detail.map_commands(adapt), todo=todo.map_commands(adapt))
    return replace(adapted, command=None) if finding.command in replaced else adapted
