"""cw-headctl config diff."""

from agent.ctl.commands.shared.head_comparison import Comparison, compare_heads, render_comparison
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import degraded_if
from agent.ctl.display.result import Result


def diff_config(arguments: Arguments) -> Result[Comparison]:
    """Show the settings that differ between the heads. Degraded if there are some, or if a head does not answer."""
    comparison = compare_heads(arguments.agent)
    status = degraded_if(comparison.differences or comparison.failures)
    return Result(comparison, render_comparison, json=comparison.as_json(), exit_status=status)
