"""The rule for an option that a command line has more than once.

An option that takes a list collects its values. Of any other option the last value counts, with a warning.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Any, NamedTuple

from agent.base.arguments.argparse_internals import HookedParser, StoreAction, StoreTrueAction
from agent.base.text.forms import split_list
from agent.base.text.shell import shell_quote

SECRET_METAVAR = "TOKEN"
"""No warning shows the value of an option with this metavar."""
_USES = "uses of "
"""With a parser's `prog`, the attribute for its uses. argparse overwrites an attribute that a subcommand has too."""


class _Use(NamedTuple):
    """One occurrence of an option on the command line."""

    action: argparse.Action
    value: Any
    text: str
    """As it was typed."""


class _Recorded(argparse.Action):
    """Records each use of an option in the namespace."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: Any, namespace: argparse.Namespace, values: Any, option_string: str | None = None
    ) -> None:
        super().__call__(parser, namespace, values, option_string)
        if option_string:
            typed = ["..."] if self.metavar == SECRET_METAVAR else map(shell_quote, parser.typed_values)
            use = _Use(self, getattr(namespace, self.dest), " ".join([option_string, *typed]))
            vars(namespace).setdefault(_USES + parser.prog, []).append(use)


class _Value(_Recorded, StoreAction):
    """The action of an option with one value."""


class _Flag(_Recorded, StoreTrueAction):
    """The action of an option without a value."""


class Switch(_Recorded, argparse.BooleanOptionalAction):
    """The action of the options --NAME and --no-NAME."""


class CommaList(_Value):
    """The action of an option whose value is a list such as `a,b`. Repeated, it gives one such text."""


ACTIONS = (_Value, _Flag, Switch, CommaList)
"""They change nothing but the namespace."""


class OptionParser(HookedParser):
    """A parser that records its options for `merge_repeated`."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.color = False  # The default of argparse changed in Python 3.14.
        self.register("action", None, _Value)
        self.register("action", "store_true", _Flag)
        self.typed_values: Sequence[str] = ()
        """The words of the argument that is being parsed, before their conversion."""

    def before_conversion(self, action: argparse.Action, words: Sequence[str]) -> None:  # type: ignore[explicit-override]
        self.typed_values = words


def merge_repeated(arguments: argparse.Namespace) -> list[str]:
    """Give each option its value, wherever it stood on the command line. Returns a warning for each that lost some."""
    options: dict[str, list[_Use]] = {}
    for name in [name for name in vars(arguments) if name.startswith(_USES)]:
        for use in vars(arguments).pop(name):
            options.setdefault(use.action.dest, []).append(use)
    warnings = []
    for name, uses in options.items():
        last = uses[-1]
        value = last.value
        dropped = dict.fromkeys(use.text for use in uses if use.value != value)
        if dropped and isinstance(last.action, CommaList):
            value = ", ".join(dict.fromkeys(item for use in uses for item in split_list(use.value)))
        elif dropped:
            verb = "is" if len(dropped) == 1 else "are"
            warnings.append(f"{' and '.join(dropped)} {verb} ignored: only the last one counts, {last.text}")
        setattr(arguments, name, value)
    return warnings
