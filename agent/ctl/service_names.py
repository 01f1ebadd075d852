"""The names of services on the command line."""

from __future__ import annotations

from argparse import Action, ArgumentParser, Namespace
from typing import Any

from agent.base.forms import split_list

SERVICE_HELP = "a name as `cw-headctl services` lists it"


class ServiceNames(Action):
    """Takes names that are separated by commas, too. A repeated name counts once."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: ArgumentParser, namespace: Namespace, values: Any, option_string: str | None = None
    ) -> None:
        names = [name for value in values for name in split_list(value)]
        setattr(namespace, self.dest, list(dict.fromkeys(names or values)))
