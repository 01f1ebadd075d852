"""The action of an option whose value is a list such as `a,b`."""

import argparse
from typing import Any

from agent.base.text.forms import split_list


class CommaList(argparse.Action):
    """Stores the list as text. If the option is repeated, that text has the items of all its values."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: Any, namespace: argparse.Namespace, values: Any, option_string: str | None = None
    ) -> None:
        """Add one value of the option."""
        if earlier := getattr(namespace, self.dest):
            values = ", ".join(dict.fromkeys([*split_list(earlier), *split_list(values)]))
        setattr(namespace, self.dest, values)
