"""The output of cw-headctl config, and the values that it renders."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from agent.base.text.advice import Command, Message, Text, ctl
from agent.config import Config, ConfigError
from agent.config.description import Setting
from agent.ctl.display.blocks import Block, Labelled, Line, Table, Verbatim
from agent.ctl.display.errors import CliError
from agent.ctl.host.applied_config import format_warnings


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


def settings_for_pipe(shown: ShownConfig) -> Iterator[Block]:
    """Render the settings as a table."""
    rows = [(name_setting(setting), setting["value"], setting["origin"]) for setting in shown.settings]
    yield Table(("key", "value", "from"), rows)
    yield from _compare_with_file(shown)


def settings_for_terminal(shown: ShownConfig) -> Iterator[Block]:
    """Render the settings as an INI file. A comment names the origin of each that is not a default."""
    for section, settings in groupby(shown.settings, lambda setting: setting["section"]):
        yield Verbatim(f"[{section}]")
        for setting in settings:
            yield from _format_as_ini(setting, shown.path.parent)
    yield from _compare_with_file(shown)


def checked(check: CheckedConfig) -> Iterator[Block]:
    """Render a check with the file and the uid in one line."""
    yield f"Configuration OK: {check.path}. This head is {check.config.head.uid}"
    yield from _format_problems(check)


def checked_for_terminal(check: CheckedConfig) -> Iterator[Block]:
    """Render a check with the uid in a line of its own."""
    yield f"Configuration OK: {check.path}."
    yield f"This head has the uid {check.config.head.uid}"
    yield from _format_problems(check)


def applied(result: AppliedConfig) -> Iterator[Block]:
    """Render the changes, and the next steps."""
    yield from result.done
    if not result.done:
        yield "Nothing to write: the configuration is applied."
    for step in result.todo:
        yield Message(t"To do: {step}")
    yield from format_warnings(result.config)


def name_setting(setting: Setting) -> str:
    """Return the full name of a setting, such as `[files] root`."""
    return f"[{setting['section']}] {setting['key']}"


def _format_as_ini(setting: Setting, directory: Path) -> Iterator[Line]:
    origin = setting["origin"]
    value = setting["value"]
    if origin != "default":
        yield Verbatim(f"  # from {origin.removeprefix(f'{directory}/')}")
    line = f"  {setting['key']} = {value}"
    if ", " in value:  # Only a list may be wrapped.
        yield line
    else:
        yield Verbatim(line)


def _compare_with_file(shown: ShownConfig) -> Iterator[Line]:
    if shown.agent_error:
        yield Message(t"These are the values of {shown.path}. A running agent may use others: {shown.agent_error}")
    if shown.file_error:
        yield Message(t"Cannot compare these values with the file: {shown.file_error}")
    for setting in shown.pending:
        yield f"Not active yet: {name_setting(setting)} = {setting['value']}"
    if shown.pending:
        yield Message(t"To see how to activate them: {ctl('status')}")


def _format_problems(check: CheckedConfig) -> Iterator[Line]:
    for step in check.todo:
        yield Labelled("  ", step)
    yield from format_warnings(check.config)
