"""The values that the subcommands of `config` return, and that their views render."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from agent.base.text.advice import Command, Text
from agent.config import Config, ConfigError
from agent.config.description import Setting
from agent.ctl.display.errors import CliError


class ShownConfig(NamedTuple):
    """The settings of the agent, or else those of the file."""

    path: Path
    settings: Sequence[Setting]
    is_in_force: bool = False
    pending: Sequence[Setting] = ()
    """The settings of the file that the agent does not use yet."""
    agent_error: CliError | None = None
    file_error: ConfigError | None = None


class CheckedConfig(NamedTuple):
    """A valid configuration, and what is needed to apply it."""

    path: str
    config: Config
    todo: Sequence[Text]


class AppliedConfig(NamedTuple):
    """What `apply` has changed, and what is left."""

    config: Config
    done: Sequence[str]
    todo: Sequence[Text | Command]
