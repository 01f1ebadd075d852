"""Runs a command on one head, and makes the advice in its output act on that head."""

from dataclasses import replace
from functools import partial

from agent.base.text.remote_advice import direct_to_head
from agent.ctl.cli.watch import WATCHABLE
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.version_skew import explain_unknown_format
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.json_output import with_changed
from agent.ctl.display.result import AnyResult


def run_on_head(arguments: Arguments, agent: AgentEndpoint) -> AnyResult | None:
    """Run the command on the head of that agent. Raises CliError.

    The agent may have another version, also on this head. An answer of an unknown form is an expected error then.
    """
    display = arguments.display
    if agent.head:
        agent = replace(agent, is_verbatim=True)  # The whole output is directed, with the command's own advice.
        display = replace(display, rewrite=partial(direct_to_head, uid=agent.head))
    # A copy, because --all-heads runs the command in several threads.
    arguments = Arguments(**vars(arguments) | {"agent": agent, "display": display})
    try:
        with explain_unknown_format(agent, f"run `{arguments.command}`"):
            result = arguments.run(arguments)
            if result is None:
                return None
            # The views run here, so that their exceptions count for this head only.
            rendered = result.rendered(display.rewrite)
    except CliError as err:
        if err.code == "systemd-away" and arguments.dev_directory:  # For its doctor, systemd is optional.
            raise CliError(err.reason, err.exit_status, err.http_status, err.code) from None
        if err.exit_status is not ExitStatus.UNREACHABLE:  # Otherwise the advice is about the way to that head.
            err.reason = direct_to_head(err.reason, agent.head)
            err.hint = direct_to_head(err.hint, agent.head)
        raise
    only_reads = arguments.command in WATCHABLE or getattr(arguments, "dry_run", False)
    return with_changed(rendered, only_reads=only_reads)
