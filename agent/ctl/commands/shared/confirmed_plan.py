"""Keeps a removal within the confirmed plan, also with an agent that takes no plan back."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from agent.base.text.formatting import join_some
from agent.ctl.client.api import ApiResponse
from agent.ctl.display.errors import CliError


def accepts_plan(shown: ApiResponse[Any, Any]) -> bool:
    """Return whether the agent that has shown this plan takes it back. One of 0.3.0 does not."""
    return "max_plan_bytes" in shown.raw_meta


def check_plan_not_grown(action: str, shown: Sequence[Any], current: Sequence[Any], *keys: str) -> None:
    """Raise CliError if `current` has items that were not shown. An operator can take hours to confirm a plan.

    The fields `keys` identify an item. The first one is its name.
    """
    before, after = ({tuple(item[key] for key in keys) for item in items} for items in (shown, current))
    if added := after - before:
        names = join_some([item[0] for item in sorted(added)], 1)
        raise CliError(
            f"cannot {action}: this would now also remove {names}. Nothing was changed. Run the command again"
        )
