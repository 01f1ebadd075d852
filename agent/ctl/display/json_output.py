"""--json: the field `changed` of results, and failures as data."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Any

from agent.ctl.result import CliError, CommandResult


def asks_for_json(words: Sequence[str]) -> bool:
    """Return whether a command line has --json, or its beginning. The command line may be wrong."""
    return any(len(word) > 2 and "--json".startswith(word) for word in takewhile("--".__ne__, words))


def with_changed(result: CommandResult, *, only_reads: bool) -> CommandResult:
    """Decide `changed` if the command has not, and add it to data with named fields."""
    changed = not only_reads if result.changed is None else result.changed
    has_fields = isinstance(result.data, dict) and not result.is_keyed
    return replace(result, data={**result.data, "changed": changed} if has_fields else result.data, changed=changed)


def describe_failure(err: CliError) -> dict[str, Any]:
    """Return a failure as data."""
    return {
        "ok": False,
        "error": str(err),
        "code": err.code or err.exit_status.name.lower(),
        "exit_status": int(err.exit_status),
        "changed": err.changed,
    }


def print_failure(err: CliError) -> None:
    """Print a failure as one line, so that it also fits into a stream of lines."""
    print(json.dumps(describe_failure(err)), flush=True)
