"""The subcommands and options of `cw-headctl heads`."""

from argparse import ArgumentParser

from agent.ctl.commands.heads.downtime import check_stop, set_maintenance
from agent.ctl.commands.heads.evict import evict
from agent.ctl.commands.heads.listing import list_down, list_heads, show_head
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.options import add_config_option, parse_seconds


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl heads` alone lists the heads."""
    set_command(parser, list_heads)
    commands = add_subcommands(parser, required=False)
    add_command(
        commands,
        "ls",
        list_heads,
        "List the heads, the worst state first; exit status 3 unless all are up or in maintenance",
    )
    show = add_command(
        commands, "show", show_head, "Show all fields of a head; exit status 3 unless it is up or in maintenance"
    )
    show.add_argument("uid", metavar="HEAD", nargs="?", default="self", help="default: this head")
    add_command(commands, "down", list_down, "List the heads that are down or unknown; exit status 3 if there are any")

    summary = "Check whether it is safe to shut down a head now; exit status 3 if the cluster needs it"
    stop = add_command(commands, "ok-to-stop", check_stop, summary, scope="one head")
    stop.add_argument("uid", metavar="HEAD", nargs="?", default="self", help="default: this head")
    stop.add_argument(
        "--wait", metavar="SECONDS", type=parse_seconds, default=0.0, help="poll until it is safe, with this timeout"
    )
    stop.add_argument(
        "--quorum-only",
        action="store_true",
        help="ignore boot sets and services, as for a restart of the agent or etcd",
    )

    summary = "Put a head into maintenance: no alerts about its downtime, no removal, no restarts of services"
    maintenance = add_command(commands, "maintenance", set_maintenance, summary, scope="one head")
    maintenance.add_argument("uid", metavar="HEAD", help="self for this head")
    duration = maintenance.add_mutually_exclusive_group(required=True)
    duration.add_argument("--for", metavar="TIME", help="how long, such as 30min, 4h or 1d")
    duration.add_argument("--end", action="store_true", help="end it now")

    summary = "Remove a head that will not come back, or all that are down; exit status 3 if one of them was kept"
    removal = add_command(commands, "evict", evict, summary, scope="one head")
    which = removal.add_mutually_exclusive_group(required=True)
    which.add_argument("uid", metavar="HEAD", nargs="?", help="remove this head, whatever its state is")
    which.add_argument("--down", action="store_true", help="remove all heads that are down")
    removal.add_argument(
        "--compromised",
        action="store_true",
        help="also revoke its tokens and all unused join tokens, and check which heads it could have added (root only)",
    )
    removal.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    removal.add_argument(
        "--force", action="store_true", help="with --down, in a cluster of two: continue with this head alone"
    )
    add_config_option(removal)
