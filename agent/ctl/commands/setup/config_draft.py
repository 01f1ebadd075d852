"""Drafts the configuration from the present file, the options and the operator's answers. It writes nothing."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

from agent.base.disks import file_presence
from agent.base.text.forms import FormError
from agent.config import Config, ConfigError, load, system_files
from agent.config.auto_file import AUTO_PATH, HEAD_UID, AutoValues
from agent.config.description import Setting, describe
from agent.config.editor import set_key
from agent.config.loader import UidMissing
from agent.config.parser import read_text
from agent.config.saved_uid import saved_uid
from agent.config.sections import keys
from agent.config.template import template
from agent.ctl.commands.config.running_agent import find_values_in_use
from agent.ctl.commands.setup import platform_keys
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.interaction import prompt
from agent.ctl.display.result import notice
from agent.ctl.host import host_settings
from agent.ctl.host.applied_config import refuse_unusable_ports

OPTION_KEYS = {
    "uid": ("head", "uid"),
    "store": ("files", "root"),
    "boot": ("boot", "directory"),
    "services": ("services", "patterns"),
    "platform_url": ("files", "platform_url"),
}
"""The options, each with the section and key that it sets."""
_QUESTIONS = {
    "store": "Directory for images, kernels and ISOs",
    "services": "Services to supervise, with * for any text",
    "platform_url": "URL of the platform's REST API, such as http://localhost/api/v1. Without it, no file is unused",
}


class ConfigDraft(NamedTuple):
    """The new text of the site's file, and the values for head-agent.auto.ini."""

    path: Path
    text: str
    is_edited: bool
    auto: AutoValues
    chosen: Sequence[host_settings.HostSetting]
    """The values of `auto` that this run has chosen."""
    kept: Sequence[Setting]
    """The values of `auto` that were in use before, except for the uid."""


def draft_config(arguments: Arguments) -> ConfigDraft:
    """Return the configuration that `setup` should write. Raises CliError."""
    path = Path(arguments.config)
    before = _read_config_text(path)
    present = _parse_without_uid(path, before)
    auto = find_values_in_use(arguments.agent, present)
    has_run = bool(saved_uid(present.state.directory))
    if not has_run and (arguments.uid or not file_presence.exists(path)):
        auto.pop(HEAD_UID, None)  # The machine was reset, or is a clone.
    text, auto = _edit_config(arguments, path, before, auto)
    if arguments.uid and not has_run:
        auto.pop(HEAD_UID, None)  # It is a value of the site's file now.
    edited = _parse_config(path, text, auto)
    chosen = host_settings.choose_settings(edited)
    auto |= {f"{setting.section}.{setting.key}": setting.value for setting in chosen}
    refuse_unusable_ports(_parse_config(path, text, auto), path)
    kept = [setting for setting in describe(edited) if setting["origin"] == str(AUTO_PATH) and setting["key"] != "uid"]
    return ConfigDraft(path, text, is_edited=text != before, auto=auto, chosen=chosen, kept=kept)


def _edit_config(arguments: Arguments, path: Path, before: str, auto: dict[str, str]) -> tuple[str, dict[str, str]]:
    """Return the configuration with the given values, and `auto` with a uid if the head has none.

    Asks for missing values, and before a value is replaced.
    """
    text = _resolve_platform_keys(arguments, path, before, auto)
    is_new_head = False
    try:
        config = _parse_config(path, text, auto)
    except UidMissing:
        is_new_head = True
        state = _parse_without_uid(path, text).state.directory
        auto = auto | {HEAD_UID: arguments.uid or saved_uid(state) or uuid4().hex}
        config = _parse_config(path, text, auto)
    values = _collect_values(arguments, config, is_new_head=is_new_head)
    uid = config.head.uid
    if arguments.uid not in (None, uid):
        raise CliError(f"cannot set the uid {arguments.uid}: this head is {uid}, and a head keeps its uid")
    for option, value in values.items():
        text = _set_option(text, option, value)
    if problem := system_files.find_unusable_value(_parse_config(path, text, auto)):
        raise CliError(f"{path}: {problem}")
    _confirm_replacements(arguments, path, before.splitlines(), text.splitlines())
    return text, auto


def _collect_values(arguments: Arguments, config: Config, *, is_new_head: bool) -> dict[str, str]:
    """Return the values to set, by option: those of the command line, and the operator's answers."""
    values = {option: getattr(arguments, option) for option in OPTION_KEYS}
    unknown = []
    if is_new_head:
        unknown += ["store", "services"]
    if config.needs_platform_url and not arguments.store:
        unknown.append("platform_url")
    if arguments.display.can_ask:
        for option in unknown:
            values[option] = values[option] or prompt(_QUESTIONS[option], _configured_value(config, option))
    return {option: value for option, value in values.items() if value is not None}


def _confirm_replacements(arguments: Arguments, path: Path, old: Sequence[str], new: Sequence[str]) -> None:
    """Ask before a line of the site's file is lost. New lines need no consent."""
    if removed := [f"- {line}" for line in old if line not in new]:
        added = [f"+ {line}" for line in new if line not in old]
        arguments.display.confirm("replace these values", notice(f"In {path}:", *removed, *added))


def _resolve_platform_keys(arguments: Arguments, path: Path, text: str, auto: AutoValues) -> str:
    """Warn of each value that only base.ini could give, and does not. Return the configuration with the answers."""
    can_ask = arguments.display.can_ask
    try:
        config = _parse_config(path, text, auto)
    except UidMissing:
        config = _parse_without_uid(path, text)
        if not (arguments.uid or saved_uid(config.state.directory)):
            text = platform_keys.resolve_missing(platform_keys.UID, config, text, can_ask=can_ask)
    if not arguments.store and "files.root" not in config.origins:
        text = platform_keys.resolve_missing(platform_keys.STORE, config, text, can_ask=can_ask)
    return text


def _read_config_text(path: Path) -> str:
    """Return the configuration file, or the default one if there is none."""
    if not file_presence.exists(path):
        return "\n".join([*template(), ""])
    try:
        return read_text(path)
    except ConfigError as err:
        raise CliError(err.message) from None


def _set_option(text: str, option: str, value: str) -> str:
    try:
        return set_key(text, *OPTION_KEYS[option], value)
    except FormError as err:
        raise CliError(f"cannot use --{option.replace('_', '-')}: {err}", ExitStatus.USAGE) from None


def _parse_config(path: Path, text: str, auto: AutoValues) -> Config:
    try:
        return load(path, {}, text, auto)
    except UidMissing:
        raise
    except ConfigError as err:
        raise CliError(err.message) from None


def _parse_without_uid(path: Path, text: str) -> Config:
    """Parse the configuration of a head that may have no uid yet. Only the other keys of the result are valid."""
    return _parse_config(path, text, {HEAD_UID: uuid4().hex})


def _configured_value(config: Config, option: str) -> str:
    """Return the value of an option's key, as text."""
    section, key = OPTION_KEYS[option]
    text: str = keys(section)[key].metadata["kind"].format(getattr(getattr(config, section), key))
    return text
