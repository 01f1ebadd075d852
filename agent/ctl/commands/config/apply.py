"""cw-headctl config apply."""

from pathlib import Path

from agent.ctl.commands.config import views
from agent.ctl.commands.config.generated_files import remember_site_values, write_files
from agent.ctl.commands.config.running_agent import find_fix, find_pending, find_values_in_use
from agent.ctl.commands.config.views import AppliedConfig
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import degraded_if
from agent.ctl.display.result import Result
from agent.ctl.host import storage_directories, unit_groups
from agent.ctl.host.applied_config import load_config, refuse_unusable_ports


def apply_config(arguments: Arguments) -> Result[AppliedConfig]:
    """Write the files that depend on the configuration. Degraded if the agent cannot use a directory."""
    path = Path(arguments.config)
    # The first load finds the state directory, which has the values for the second.
    auto = find_values_in_use(arguments.agent, load_config(path))
    config = load_config(path, auto)
    refuse_unusable_ports(config, path)
    written = write_files(path, config, auto)
    remember_site_values(path, config, auto, written.done)
    problems = [*storage_directories.find_problems(config), *unit_groups.describe_problems()]
    pending = find_pending(arguments.agent, config, written.units, has_new_code=written.has_new_code)
    fixes = [find_fix(finding) or finding.advice for finding in pending]
    applied = AppliedConfig(config, written.done, [*fixes, *problems])
    as_json = {"done": applied.done, "todo": list(map(str, applied.todo))}
    return Result(applied, views.applied, json=as_json, exit_status=degraded_if(problems), changed=bool(applied.done))
