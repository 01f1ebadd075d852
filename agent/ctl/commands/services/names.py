"""The names of services on the command line."""

from __future__ import annotations

from argparse import Action, ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from agent.base.advice import Command, ctl, operands
from agent.base.forms import split_list
from agent.base.service_names import unique_names

SERVICE_HELP = "a name as `cw-headctl services` lists it, an alias, or a pattern such as 'clusterware-*'"


class ServiceNames(Action):
    """Takes names that are separated by commas, too. A repeated name counts once."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: ArgumentParser, namespace: Namespace, values: Any, option_string: str | None = None
    ) -> None:
        names = [name for value in values for name in split_list(value)]
        setattr(namespace, self.dest, unique_names(names or values))


def logs_command(names: Sequence[str]) -> Command:
    """The command that shows the journal of services."""
    return ctl("services", "logs", *operands(*names))
