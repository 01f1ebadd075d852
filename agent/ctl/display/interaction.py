"""What a command shows and asks while it runs: confirmations, questions, and the events of a stream."""

import json
import sys
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass

from agent.base.text.advice import Message, Text
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.formats import natural_key
from agent.ctl.display.output import eprint_result, format_result, name_head
from agent.ctl.display.result import AnyResult


@dataclass(frozen=True)
class Display:
    """The operator's side of one command on one head."""

    as_json: bool = False
    assume_yes: bool = False
    rewrite: Callable[[Message], Message] | None = None
    """Makes the commands in a plan act on the head that has made it."""
    shown_items: frozenset[Hashable] | None = None
    """With --all-heads: this head's items of the plan that was already shown for all heads."""

    @property
    def is_terminal(self) -> bool:
        """Whether the result goes to a terminal, so that requests for its terminal view are of use."""
        return sys.stdout.isatty() and not self.as_json

    @property
    def can_ask(self) -> bool:
        """Whether an operator can answer, and has not turned the questions off."""
        return sys.stdin.isatty() and not self.assume_yes

    def sort_heads[T](self, items: Iterable[T], uid_of: Callable[[T], str] = str) -> list[T]:
        """Sort items by the names of their heads, for a terminal. A pipe and --json keep the given order."""
        if not self.is_terminal:
            return list(items)
        return sorted(items, key=lambda item: natural_key(name_head(uid_of(item))))

    def emit(self, event: AnyResult) -> None:
        """Print one event of a stream at once. Its JSON is one line."""
        if self.as_json:
            print(json.dumps(event.json), flush=True)
            return
        for line in format_result(event, sys.stdout):
            print(line, flush=True)

    def confirm(self, action: Text, plan: AnyResult, word: str = "") -> None:
        """Show a plan on standard error and ask for consent, which --yes gives. Raises CliError without it.

        `action` completes "cannot ...". If there is a `word`, the operator must type it.
        """
        if self.shown_items is None:
            eprint_result(plan.rendered(self.rewrite))
        if self.assume_yes:
            return
        if not self.can_ask:
            raise CliError(
                Message(t"cannot {action}: there is no terminal to confirm it. To confirm it in advance, add --yes"),
                ExitStatus.USAGE,
            )
        if self.shown_items is not None:
            if plan.to_confirm and plan.to_confirm <= self.shown_items:
                return
            raise CliError(Message(t"cannot {action}: its plan has grown since it was shown. Run the command again"))
        if word:
            has_agreed = _read_answer(f"Type {word} to continue: ") == word
        else:
            has_agreed = self.ask("Continue?")
        if not has_agreed:
            raise CliError("nothing was changed")

    def ask(self, question: str) -> bool:
        """Ask for yes or no. The answer is no without a terminal, and with --yes, which only confirms plans."""
        return self.can_ask and _read_answer(f"{question} [y/N] ").lower() in ("y", "yes")


def prompt(question: str, default: str) -> str | None:
    """Ask for a value. Return None for the default."""
    return _read_answer(f"{question} [{default}]: ") or None


def _read_answer(question: str) -> str:
    print(question, end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip()
