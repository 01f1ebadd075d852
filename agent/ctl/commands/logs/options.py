"""The options of `cw-headctl logs`."""

from argparse import ArgumentParser

from agent.base.text.forms import normalize_uid
from agent.ctl.commands.logs.journal import show_logs
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import add_since_option

_PRIORITIES = {"error": "err", "warn": "warning", "critical": "crit", "emergency": "emerg"}
"""The names that journalctl has for the usual ones."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, show_logs)
    parser.set_defaults(visits_heads=True)
    parser.add_argument("--follow", "-f", action="store_true", help="follow the log: print new lines as they arrive")
    parser.add_argument("--lines", "-n", metavar="N", help="how many, or all (default: 100, and all with --since)")
    add_since_option(parser)
    parser.add_argument("--until", metavar="TIME", help="only lines up to this time, in the forms of --since")
    parser.add_argument("--unit", metavar="SERVICE", help="only lines about that service, or those of a pattern")
    parser.add_argument("--request", metavar="ID", help="only lines of that request, by its X-Request-Id")
    parser.add_argument(
        "--peer", metavar="HEAD", type=normalize_uid, help="only requests of that head; or an address, or local"
    )
    parser.add_argument("--head-uid", metavar="HEAD", type=normalize_uid, help="only lines about that head")
    parser.add_argument("--audit", action="store_true", help="only the audit log: changes and denied requests")
    parser.add_argument(
        "--priority",
        "-p",
        metavar="LEVEL",
        type=_parse_priority,
        help="only lines of this priority or higher, such as warning",
    )
    parser.add_argument("--explain", "-x", action="store_true", help="add what each line means, and what to do")
    parser.add_argument("--engine", action="store_true", help="add the lines of the agent's etcd")


def _parse_priority(text: str) -> str:
    return "..".join(_PRIORITIES.get(level, level) for level in text.lower().split(".."))
