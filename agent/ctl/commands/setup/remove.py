"""cw-headctl setup --remove."""

from collections.abc import Iterator
from pathlib import Path

from agent.base.text.advice import Message, ctl
from agent.config import Config, ConfigError, load
from agent.ctl.commands.setup import views
from agent.ctl.commands.setup.config_draft import OPTION_KEYS
from agent.ctl.commands.setup.views import Uninstallation
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Line
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.result import Result, notice
from agent.ctl.host import pip_files, pip_setup


def remove_agent(arguments: Arguments) -> Result[Uninstallation] | Result[None]:
    """Undo the setup of an installation by pip. The configuration, the keys, the records and the store stay."""
    if any(getattr(arguments, option) is not None for option in OPTION_KEYS):
        raise CliError("--remove sets no values. Leave out the other options", ExitStatus.USAGE)
    if unit := pip_files.find_packaged_unit():
        raise CliError(f"cannot remove the agent: pip has not installed {unit}. Remove the package that has it")
    if not pip_files.read_written():
        return Result(None, views.not_installed, json={"done": [], "findings": []}, changed=False)
    try:
        config = load(Path(arguments.config), {})
    except ConfigError:  # A broken configuration must not prevent the removal.
        config = Config()
    arguments.display.confirm("remove the agent", notice(*_describe_consequences(config)))
    done = [f"Removed {path}" for path in pip_setup.remove(config.api.socket)]
    result = Uninstallation(done, kept=(arguments.config, config.state.directory, config.files.root))
    return Result(result, views.uninstalled, json={"done": done, "findings": []}, changed=True)


def _describe_consequences(config: Config) -> Iterator[Line]:
    yield "This stops the agent, and removes its units and its polkit rule."
    if (config.state.directory / "etcd.yaml").exists():
        yield Message(t"This head is in a cluster, which may lose its quorum. To leave it first, run: {ctl('leave')}")
