"""--json: the field `changed` of results, and failures as data."""

import json
from dataclasses import replace
from typing import Any

from agent.ctl.display.errors import CliError
from agent.ctl.display.result import AnyResult


def with_changed(result: AnyResult, *, only_reads: bool) -> AnyResult:
    """Decide `changed` if the command has not, and add it to JSON with named fields."""
    if result.changed is None:
        result = replace(result, changed=not only_reads)
    if isinstance(result.json, dict) and not result.is_keyed:
        return replace(result, json={**result.json, "changed": result.changed})
    return result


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
