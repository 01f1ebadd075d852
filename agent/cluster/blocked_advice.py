"""While this head cannot write, no finding recommends a command that needs a write. Pure functions."""

from dataclasses import replace

from agent.base.text.advice import CTL, Command, Message
from agent.doctor.finding import Finding, reword
from agent.doctor.first_step import cut_after_first_step

_WRITING_COMMANDS = (
    ("heads", "evict"),
    ("token", "--join"),
    ("token", "--lifespan"),
    ("token", "revoke"),
    ("ca", "rotate"),
    ("database", "clean"),
    ("database", "load"),
    ("database", "restore"),
    ("files", "rm"),
    ("files", "empty-trash"),
    ("images", "prune"),
    ("images", "restore"),
    ("bootconfigs", "rollback"),
    *((kind, verb) for kind in ("images", "bootconfigs", "repos") for verb in ("add", "set", "rm")),
)
_LATER = Message(t"the next step needs a database that accepts changes, so first solve the finding about that")


def postpone_writes(finding: Finding) -> Finding:
    """Return a finding with only the advice that works now. The rest returns with the quorum."""
    if not any(map(_needs_write, finding.advice.commands)):
        return finding
    advice = cut_after_first_step(finding.advice)
    if any(map(_needs_write, advice.commands)):
        advice = _LATER
    if finding.command not in [str(line) for line in advice.commands]:
        finding = replace(finding, command=None, action=None)
    return reword(finding, todo=advice)


def _needs_write(line: Command) -> bool:
    """A command for another head may work: that head can have a quorum without this one."""
    commands = (line.words, *(chained.words for chained in line.chained))
    return line.on is None and any(words[:1] == (CTL,) and words[1:3] in _WRITING_COMMANDS for words in commands)
