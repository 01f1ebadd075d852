"""The subcommands and options of cw-headctl config."""

from argparse import ArgumentParser

from agent.ctl.commands.config.apply import apply_config
from agent.ctl.commands.config.check import check_config
from agent.ctl.commands.config.diff import diff_config
from agent.ctl.commands.config.show import show_config
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.options import add_config_option


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl config` alone checks the configuration."""
    set_command(parser, check_config, scope="this head")
    add_config_option(parser)
    commands = add_subcommands(parser, required=False)
    summary = "Check the configuration, and whether it is applied; exit status 3 if it is not"
    add_config_option(add_command(commands, "check", check_config, summary, scope="this head"))
    summary = "Show the active values and their sources; with --config, those of that file"
    add_config_option(add_command(commands, "show", show_config, summary, scope="this head"))
    summary = "Show the active settings that differ between the heads; exit status 3 if there are some"
    add_command(commands, "diff", diff_config, summary, scope="this head")
    summary = "Write the polkit rule and the drop-ins; exit status 3 if the agent cannot use a directory"
    add_config_option(add_command(commands, "apply", apply_config, summary, scope="this head", root=True))
