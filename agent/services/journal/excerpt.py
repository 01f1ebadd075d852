"""Selects the lines that explain a failure. Pure.

A line is quoted only if the failed run wrote it, and nothing shows that the program survived it. Of those, the first
with the strongest evidence is quoted: later errors tend to be its consequences. `evidence` rates the lines, and
`control_processes` drops those of the unit's other commands. For example:

- dnsmasq: `unknown interface eno2` is quoted, and not the later `FAILED to start up`.
- httpd: `Syntax error on line 226 of ...:` is quoted with the line that completes it, `Invalid command 'KeepAlife'`.
  Its notice about the host name is not, because a successful start writes it too.
- Squid: `FATAL: Unable to open HTTP Socket` has no system error, so the `Address already in use` before it is added.
- After a signal other than ABRT, only a fatal line is quoted. After SEGV, that usually leaves nothing.

In 82 of 85 recorded failures of 17 Debian daemons, the quotation has the cause, or is rightly empty because the journal
has none. `make record-daemons` records the failures, and the expected lines are model-labelled. The rules were written
for these failures, so expect less for other daemons. Of the healthy starts of 20 units, only that of slurmctld shows
errors: it calls a missing PMIx library one.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, pairwise
from typing import NamedTuple

from agent.services.journal.control_processes import select_daemon_output
from agent.services.journal.evidence import Evidence, Line, Severity, rate_lines
from agent.services.journal.invocations import (
    Entry,
    Invocation,
    is_of_systemd,
    select_invocation,
    split_invocations,
)
from agent.services.state.failure_cause import NOT_STARTED
from agent.systemd.units import Unit

MAX_LINES = 8
_END_LINES = 3
"""How many of the very last lines are shown, whatever they look like."""
_MAX_AGE = 5.0
_MAX_FATAL_AGE = 60.0
"""Seconds between a line and the exit, after which the program has survived the line. A shutdown takes time."""
_PAUSE = 1.0
"""Seconds that separate two groups of lines."""
_ROUTINE_LINES = 5
"""So many ordinary lines after an error and a pause show that the program went on working."""
_NOT_READY_RESULTS = ("protocol", "timeout")
_NEGATION = re.compile(r"(?i)\b(?:no|not|missing|bad|wrong|refused|in use)\b")
"""Too common to select a line by, but last words with it are more than a report of progress."""
_PID_FILE_ERROR = re.compile(r"PID file|New main PID")
"""systemd logs these without a MESSAGE_ID, with the priority `info`, and also for a PID file that only comes late."""


class Excerpt(NamedTuple):
    """What the journal has about a failure. The lines are printable, and in their order."""

    lines: tuple[str, ...] = ()
    quotes: tuple[str, ...] = ()
    """At most two of the lines, which most likely have the cause."""
    lacks_cause: bool = False
    """The program has failed by itself, and none of its lines looks like the reason."""
    is_read: bool = True
    """If false, the only line says why the journal was not read."""


def select_excerpt(
    unit: Unit, entries: Sequence[Entry], since: float = 0.0, main_pids: Mapping[str, int] | None = None
) -> Excerpt:
    """Explain the failure of a unit from its last entries. Those before `since` only tell which lines are harmless.

    `main_pids` has the known main processes, by invocation ID.
    """
    run = select_invocation(unit, entries, since)
    main_pid = main_pids.get(run.invocation_id, 0) if main_pids else 0
    written = select_daemon_output(run, main_pid, is_forking=unit.type == "forking")
    output = rate_lines(written) if unit.result != NOT_STARTED else []
    of_systemd = list(filter(is_of_systemd, run.entries))
    # systemd's lines with a MESSAGE_ID only repeat the result.
    remarks = rate_lines(entry for entry in of_systemd if "MESSAGE_ID" not in entry)
    if output:
        suspects = _merge_repeats(_drop_harmless(_drop_survived(unit, output, run), entries))
    else:
        output = [line for line in rate_lines(of_systemd) if line.severity >= Severity.WARNING]
        suspects = [line for line in remarks if line in output and line.evidence > Evidence.WORDING]
        suspects = suspects[:1] if unit.result == NOT_STARTED else []
    quotes = _select_quotes(unit, suspects)
    has_cause = any(line.evidence or _NEGATION.search(line.text) for line in quotes)
    if unit.result in _NOT_READY_RESULTS:
        complaints = [line for line in remarks if _PID_FILE_ERROR.search(line.text)][-1:]
        has_cause = has_cause or bool(complaints)
        output += complaints
        quotes = quotes[: 2 - len(complaints)] + complaints
    errors = sorted((line for line in suspects if line.evidence), key=lambda line: -line.evidence)
    if all(line.evidence < Evidence.ERROR for line in errors):  # The reader must judge, and needs more context.
        errors += reversed(suspects)
    lines = _limit(_texts(output), _texts([*quotes, *output[-_END_LINES:], *errors]))
    quoted = tuple(line for line in lines if line in _texts(quotes))
    return Excerpt(lines, quoted, lacks_cause=not has_cause and _has_failed_by_itself(unit, run))


def merge_excerpts(excerpts: Sequence[Excerpt]) -> tuple[str, ...]:
    """Return the lines of several units, within the size of one excerpt."""
    lines = [line for excerpt in excerpts for line in excerpt.lines]
    return _limit(lines, chain(*(excerpt.quotes for excerpt in excerpts), lines))


def _texts(lines: Iterable[Line]) -> list[str]:
    return [line.text for line in lines]


def _limit(lines: Iterable[str], by_importance: Iterable[str]) -> tuple[str, ...]:
    chosen = list(dict.fromkeys(by_importance))[:MAX_LINES]
    return tuple(line for line in dict.fromkeys(lines) if line in chosen)


def _drop_survived(unit: Unit, lines: list[Line], run: Invocation) -> list[Line]:
    """Drop the lines after which the program went on running."""
    if run.has_failed_to_start:
        return lines
    ended_at = run.ended_at
    oldest = ended_at - _MAX_AGE
    routine = [line for line in lines if not line.evidence]
    if len(routine) >= _ROUTINE_LINES:
        oldest = max(oldest, min(routine[-_ROUTINE_LINES].time, ended_at) - _PAUSE)
    oldest_fatal = oldest if _was_killed(unit) else ended_at - _MAX_FATAL_AGE
    return [line for line in lines if line.time >= (oldest_fatal if line.severity is Severity.FATAL else oldest)]


def _drop_harmless(lines: list[Line], entries: Sequence[Entry]) -> list[Line]:
    """Drop the lines that a successful start has written too. Times and process IDs in them differ."""

    def without_numbers(line: Line) -> str:
        return re.sub(r"\d+", "", line.text)

    harmless = {
        without_numbers(line)
        for run in split_invocations(entries).values()
        for line in rate_lines(run.harmless_output)
        # A server can report that it is ready before its workers fail, and be stopped before it gives up.
        if line.evidence is not Evidence.EXCEPTION or line.time < run.ended_at - _MAX_AGE
    }
    return [line for line in lines if without_numbers(line) not in harmless]


def _merge_repeats(lines: list[Line]) -> list[Line]:
    """Keep each text once. Many daemons write it to both standard error and syslog, which has its level."""
    merged: dict[str, Line] = {}
    for line in lines:
        if line.text not in merged or line.severity is not Severity.UNKNOWN:
            merged[line.text] = line
    return list(merged.values())


def _was_killed(unit: Unit) -> bool:
    """Return whether the program was ended from outside, or by a fault. With abort(3), it ends itself."""
    if unit.result in ("signal", "core-dump"):
        return unit.main_exit != "signal ABRT"
    return unit.result in ("watchdog", "oom-kill")


def _has_failed_by_itself(unit: Unit, run: Invocation) -> bool:
    """Return whether only the program can know the cause. A signal from outside is a cause already."""
    if unit.result in _NOT_READY_RESULTS or unit.main_exit == "signal ABRT":
        return bool(run.entries) and not _was_killed(unit)
    # In a crash loop, the unit's result is that of the next run.
    exited = run.exit
    return exited is not None and (unit.result == "exit-code" or exited.get("EXIT_CODE") == "exited")


def _select_quotes(unit: Unit, lines: list[Line]) -> list[Line]:
    if _was_killed(unit):
        lines = [line for line in lines if line.severity is Severity.FATAL and unit.main_exit != "signal KILL"]
    if not lines:
        return []
    best = max(lines, key=lambda line: line.evidence)
    if best.evidence < Evidence.ERROR:
        return _select_weak_quotes(unit, lines)
    groups = _group_errors(lines)
    fatal = next((line for line in lines if line.severity is Severity.FATAL), None)
    if fatal:  # What led to a fatal error is next to it.
        neighbours = next(group for group in groups if fatal in group)
        best = max([*neighbours, best], key=lambda line: line.evidence)
    second = _select_second(lines, best, fatal or max(groups[-1], key=lambda line: (line.severity, line.evidence)))
    if second is None or second.text in best.text or best.text in second.text:
        return [best]
    return [best, second]


def _select_second(lines: list[Line], best: Line, final: Line) -> Line | None:
    """Return the line that completes the best one, or competes with it. `final` is the error that ended the run."""
    index = lines.index(best)
    if best.text.endswith(":") and best != lines[-1]:
        return lines[index + 1]
    if best.severity is Severity.FATAL and best.evidence is Evidence.ERROR:  # A verdict, often after some cleanup.
        for line in reversed(lines[:index]):
            if line.evidence is Evidence.WARNING_WITH_DETAIL and line.time >= best.time - _MAX_AGE:
                return line
    # An error that is passed up the stack is logged again with the same ending.
    is_repeat = final.text.rpartition(": ")[2] == best.text.rpartition(": ")[2]
    if not is_repeat and (final.evidence >= Evidence.ERROR or final.time > best.time + _PAUSE):
        return final
    if index == 0:
        return None
    before = lines[index - 1]
    if before.evidence is Evidence.ERROR and best.severity is not Severity.FATAL:
        return before
    may_be_cause = before.evidence is Evidence.WARNING_WITH_DETAIL or before.severity is Severity.UNKNOWN
    if may_be_cause and best.evidence is Evidence.ERROR:  # Without a detail, it may only be the verdict.
        return before
    return None


def _select_weak_quotes(unit: Unit, lines: list[Line]) -> list[Line]:
    """No line stands out: return the last two that look like errors, or the last words before an exit status."""
    hints = [line for line in lines if line.evidence]
    if unit.result == "exit-code" and lines[-1].severity is not Severity.INFO and lines[-1] not in hints:
        hints.append(lines[-1])
    return hints[-2:]


def _group_errors(lines: list[Line]) -> list[list[Line]]:
    """Return the groups of errors that no ordinary line and no pause separates."""
    groups: list[list[Line]] = []
    for before, line in pairwise([lines[0], *lines]):
        if not line.evidence:
            continue
        if not groups or not before.evidence or line.time > before.time + _PAUSE:
            groups.append([])
        groups[-1].append(line)
    return groups
