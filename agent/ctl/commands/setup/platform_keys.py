"""What `setup` says and asks if the platform's base.ini lacks the key for the uid or for the store.

The default names of these keys are guesses. The file has secrets, so only names of keys are printed.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from agent.base.text.forms import FormError, normalize_uid
from agent.config import Config
from agent.config.base_ini import read_base_ini
from agent.config.editor import set_key
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.interaction import prompt
from agent.ctl.display.output import eprint


class PlatformValue(NamedTuple):
    """A value that the agent takes from base.ini."""

    noun: str
    """Also the name of the option of `setup`."""
    key_setting: str
    """The key in [head] that names the key in base.ini."""
    own_setting: tuple[str, str]
    """The section and the key that replace the value of base.ini."""
    is_valid: Callable[[str], object]
    is_likely: Callable[[str, str], object]
    """Whether a key with a valid value looks like the right one."""


UID = PlatformValue(
    "uid",
    "base_ini_uid_key",
    ("head", "uid"),
    is_valid=lambda value: re.fullmatch("[a-z0-9]{32}", normalize_uid(value)),
    # A uid is public, so never suggest a secret of the same form.
    is_likely=lambda key, _: not re.search("secret|pass|token|key|salt", key),
)
STORE = PlatformValue(
    "store",
    "base_ini_storage_key",
    ("files", "root"),
    is_valid=lambda value: value.startswith("/") and value.isprintable(),
    is_likely=lambda key, value: re.search("stor|files|image|upload|content|data(?!base)", f"{key} {value}"),
)


def resolve_missing(wanted: PlatformValue, config: Config, text: str, *, can_ask: bool) -> str:
    """Warn that base.ini lacks a value, and ask for it. Return the configuration `text` with the answer.

    Does nothing without a base.ini. Raises CliError for an answer that is not usable.
    """
    base, exists, origin = read_base_ini(config, {})
    if not exists:
        return text
    valid = {key: value for key, value in (base.items() if base else ()) if wanted.is_valid(value)}
    likely = sorted(key for key, value in valid.items() if wanted.is_likely(key, value))
    fallback = "a new uid, which this head then keeps" if wanted is UID else str(config.files.root)
    eprint(f"Warning: {origin} has no {getattr(config.head, wanted.key_setting)}. The default is {fallback}.")
    if likely:
        eprint(f"Keys that may have the {wanted.noun}: {', '.join(likely)}")
    eprint(f"Name the right key in [head] {wanted.key_setting}, or use --{wanted.noun}.")
    # A platform that names no store uses the same default as the agent.
    if not can_ask or (wanted is STORE and not likely):
        return text
    answer = prompt(f"Key with the {wanted.noun}, or the {wanted.noun} itself", fallback)
    if answer is None:
        return text
    if answer.lower() in valid:
        return set_key(text, "head", wanted.key_setting, answer)
    if wanted.is_valid(answer):
        with suppress(FormError):
            return set_key(text, *wanted.own_setting, answer)
    raise CliError(
        f"cannot use {answer!r}: it is neither a {wanted.noun} nor a key with one. Nothing was changed",
        ExitStatus.USAGE,
    )
