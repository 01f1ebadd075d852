"""Names an error in the configuration when no agent can, as after the socket has reached its trigger limit."""

from pathlib import Path

from agent.base.text.advice import Message
from agent.config import ConfigError, load
from agent.config.loader import UidMissing
from agent.ctl.client.failures import hint_after
from agent.ctl.display.errors import CliError
from agent.ctl.host.silent_disks import list_unfinished


def add_config_error(error: CliError, path: Path) -> None:
    """Add what is wrong with the configuration, unless this user cannot read it or the head is not set up."""
    problems: list[Message] = []

    def check() -> None:
        try:
            load(path, {})
        except ConfigError as err:
            if not (err.is_denied or isinstance(err, UidMissing)):
                problems.append(err.message)

    list_unfinished([check])  # With a base.ini, `load` looks at the store, which may hang.
    if problems:
        error.reason = Message(t"{error.reason}, and the configuration is not valid: {problems[0]}")
        error.hint = Message.of(hint_after(error.reason))
