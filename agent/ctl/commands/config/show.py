"""cw-headctl config show."""

from collections.abc import Sequence
from pathlib import Path

from agent.app.wire import SHOW_CONFIG
from agent.config import ConfigError, load
from agent.config.auto_file import AUTO_BACKUP, AUTO_PATH
from agent.config.description import Setting, describe
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.config import views
from agent.ctl.commands.config.views import ShownConfig
from agent.ctl.commands.shared.options import DEFAULT_CONFIG, Arguments
from agent.ctl.display.errors import CliError
from agent.ctl.display.result import Result
from agent.ctl.host.applied_config import load_config


def show_config(arguments: Arguments) -> Result[ShownConfig]:
    """Show the values that the agent uses. Without an answer from it, show those of the file."""
    path = Path(arguments.config)
    shown = ShownConfig(path, settings=())
    if arguments.config == DEFAULT_CONFIG or path.parent == arguments.dev_directory:  # The agent reads this file.
        shown = _ask_agent(arguments.agent, path)
    if not shown.settings:
        shown = shown._replace(settings=describe(load_config(path)))
    as_json = {"in_force": shown.is_in_force, "settings": shown.settings}
    return Result(shown, views.settings_for_pipe, views.settings_for_terminal, json=as_json)


def _ask_agent(agent: AgentEndpoint, path: Path) -> ShownConfig:
    try:
        in_force = request(agent, SHOW_CONFIG, doing="ask the agent").data
    except CliError as err:
        return ShownConfig(path, settings=(), agent_error=err)
    try:
        on_disk = describe(load(path, {}))
    except ConfigError as err:
        return ShownConfig(path, in_force, is_in_force=True, file_error=err)
    in_force = [_follow_to_backup(setting, on_disk) for setting in in_force]
    return ShownConfig(path, in_force, is_in_force=True, pending=_find_pending(path, in_force, on_disk))


def _follow_to_backup(used: Setting, on_disk: Sequence[Setting]) -> Setting:
    """Name the backup as the origin of a value if head-agent.auto.ini was deleted after the agent had read it."""
    from_backup = used.copy()
    from_backup["origin"] = str(AUTO_BACKUP)
    return from_backup if used["origin"] == str(AUTO_PATH) and from_backup in on_disk else used


def _find_pending(path: Path, in_force: Sequence[Setting], on_disk: Sequence[Setting]) -> list[Setting]:
    """Return the settings of the file that the agent does not use yet."""
    by_name = {views.name_setting(setting): setting for setting in in_force}
    unset = Setting(section="", key="", value="", origin="")
    # Only root can read base.ini, so values from there are not compared.
    readable = (f"{path}:", str(AUTO_PATH))
    pending = []
    for written in on_disk:
        used = by_name.get(views.name_setting(written), unset)
        is_comparable = any(setting["origin"].startswith(readable) for setting in (used, written))
        # Only the agent's use of the backup counts here: an operator cannot see whether it is ignored.
        if (is_comparable or used["origin"] == str(AUTO_BACKUP)) and used["value"] != written["value"]:
            pending.append(written)
    return pending
