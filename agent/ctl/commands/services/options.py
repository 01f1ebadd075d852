"""The subcommands and options of `cw-headctl services`."""

from argparse import Action, ArgumentParser, ArgumentTypeError, Namespace
from typing import Any

from agent.base.arguments.argparse_internals import Subparsers
from agent.base.text.forms import split_list
from agent.base.text.service_names import unique_names
from agent.ctl.commands.services.action_views import standby_plan
from agent.ctl.commands.services.actions import ADDED_BY_NOW, preview_restart, restart, review_restart, run_action
from agent.ctl.commands.services.listing import list_services, show_properties, show_status
from agent.ctl.commands.services.logs import show_journal
from agent.ctl.commands.services.pause import pause_restarts, resume_restarts
from agent.ctl.commands.services.rolling.restart import DEFAULT_WAIT, ROLLING_SETTLE
from agent.ctl.commands.services.settling import DEFAULT_SETTLE
from agent.ctl.commands.services.watch import watch_services
from agent.ctl.commands.shared.declaration import CommandFunction, add_command, add_subcommands, set_command
from agent.ctl.commands.shared.options import add_since_option, parse_seconds
from agent.log.journal_query import DEFAULT_LINES, is_line_count

_SERVICE_HELP = "a name as `cw-headctl services` lists it, an alias, or a pattern such as 'clusterware-*'"


class _ServiceNames(Action):
    """Takes names that are separated by commas, too. A repeated name counts once."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: ArgumentParser, namespace: Namespace, values: Any, option_string: str | None = None
    ) -> None:
        names = [name for value in values for name in split_list(value)]
        setattr(namespace, self.dest, unique_names(names or values))


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl services` alone lists the services."""
    set_command(parser, list_services)
    parser.set_defaults(has_user_units=False)
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_services, "List the services of a head; exit status 3 if one does not work")
    summary = "Show state, restart policy and journal of services; exit status 3 if one is not ready"
    _add_names(add_command(commands, "status", show_status, summary))
    _add_names(add_command(commands, "show", show_properties, "Show all fields of services, as name=value"))
    summary = "Show the services of a head, then follow their changes"
    watch = add_command(commands, "watch", watch_services, summary, scope="one head")
    _add_names(watch, nargs="*", text="only these services")
    _add_logs_command(commands)
    _add_pause_commands(commands)
    _add_action_commands(commands)


def _add_names(parser: ArgumentParser, nargs: str = "+", text: str = _SERVICE_HELP) -> None:
    parser.add_argument("service", metavar="SERVICE", nargs=nargs, action=_ServiceNames, help=text)


def _add_logs_command(commands: Subparsers) -> None:
    logs = add_command(commands, "logs", show_journal, "Show the newest lines of a service's journal", scope="one head")
    _add_names(logs)
    logs.add_argument("--follow", "-f", action="store_true", help="follow the log: print new lines as they arrive")
    text = f"how many, or all (default: {DEFAULT_LINES}, and all with --since)"
    logs.add_argument("--lines", "-n", metavar="N", type=_line_count, help=text)
    add_since_option(logs)


def _line_count(text: str) -> str:
    if not is_line_count(text):
        raise ArgumentTypeError("must be a number, or all")
    return text


def _add_pause_commands(commands: Subparsers) -> None:
    pause = add_command(commands, "pause", pause_restarts, "Pause automatic restarts of failed services", changes=True)
    pause.add_argument("--for", metavar="TIME", required=True, help="how long, such as 30min, 2h or 1d")
    resume = add_command(
        commands, "resume", resume_restarts, "Resume automatic restarts of failed services", changes=True
    )
    for command in (pause, resume):
        _add_names(command, nargs="*")
        command.add_argument("--all", action="store_true", help="all services of the head, as for an upgrade")


def _add_action_commands(commands: Subparsers) -> None:
    _add_settle_option(_add_action(commands, "start"))
    _add_action(commands, "stop")
    restarting = _add_action(commands, "restart", restart)
    restarting.set_defaults(preview=preview_restart, preview_view=standby_plan, previewed=None, review=review_restart)
    _add_settle_option(restarting, f", and {ROLLING_SETTLE:g} with --rolling")
    _add_rolling_options(restarting)
    _add_settle_option(_add_action(commands, "reload"))
    _add_settle_option(_add_action(commands, "enable"))
    _add_action(commands, "disable")


def _add_action(commands: Subparsers, name: str, run: CommandFunction = run_action) -> ArgumentParser:
    parser = add_command(commands, name, run, f"{name.capitalize()} services, and wait for the result", changes=True)
    _add_names(parser)
    parser.set_defaults(action=name, now=False, settle=None)
    if name in ADDED_BY_NOW:
        parser.add_argument("--now", action="store_true", help=f"also {ADDED_BY_NOW[name]} them")
    return parser


def _add_settle_option(parser: ArgumentParser, other_default: str = "") -> None:
    text = f"how long to watch that they stay up (default: {DEFAULT_SETTLE:g}{other_default})"
    parser.add_argument("--settle", metavar="SECONDS", type=parse_seconds, help=text)


def _add_rolling_options(parser: ArgumentParser) -> None:
    text = "with --all-heads: go on to the next head only when the services are ready, and stop at the first failure"
    parser.add_argument("--rolling", action="store_true", help=text)
    text = f"with --rolling: timeout for a service to become ready (default: {DEFAULT_WAIT:g})"
    parser.add_argument("--wait", metavar="SECONDS", type=parse_seconds, help=text)
