"""Loads the configuration from head-agent.ini and the platform's base.ini."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from agent.config.compat import RETIRED_KEYS, RetiredKeys
from agent.config.mode import Mode
from agent.config.sections import REPEATED, SECTIONS, CheckConfig, Config, FilesConfig, keys
from agent.config.values import PATH, SERVICE_NAME, UID, ValueType

_KEY = re.compile(r"\s*([^#;\[\s=:][^=:]*?)\s*[=:]\s*(.*?)\s*")
CONFIG_PATH = Path("/etc/clusterware-head-agent/head-agent.ini")
"""The configuration file of the service and the commands. If it is missing, every key has its default."""
UID_FILE = "uid"
"""In the state directory. With it, a head keeps its uid if the configuration is lost."""
ABSENT_CREDENTIAL = "# absent:"
"""The start of the text that the unit sets for a missing credential file (SetCredential=)."""
SECTION_HEADER = re.compile(r"\s*\[([^\]]+)\]\s*(?:[#;].*)?")
_CREDENTIALS = re.compile(r"//[^/\s]*@")
"""The user and password in a URL. No message may contain them."""


ParsedFile = dict[str, dict[str, tuple[str, Any]]]
"""Section -> key -> (file and line, value). The key "" is the header of the section."""


class ConfigError(Exception):
    """The configuration is not valid. The text is one line: file, line, key, allowed values."""


class UidMissing(ConfigError):
    """The configuration has no UID: this head is not set up yet."""


@dataclass(slots=True)
class LiveConfig:
    """The present configuration. A reload replaces `config`, so read it at each use."""

    config: Config
    mode: Mode = field(default_factory=Mode)


def load(path: Path, environ: Mapping[str, str] | None = None, text: str | None = None) -> Config:
    """Load and check the configuration. Raises ConfigError.

    `environ` has the directory of the systemd credentials (default: os.environ). `text` is used instead of the file.
    """
    env = os.environ if environ is None else environ
    given = _parse_file(path, _read_text(path) if text is None else text)
    config = _build_config(given)
    base, origin = _read_base_ini(config, env)
    is_platform = base is not None
    base = base or {}
    if not config.head.uid:
        uid = base.get(config.head.base_ini_uid_key, "")
        if not uid and text is None and not path.exists():
            uid, is_platform = saved_uid(config.state.directory), True  # The default store is the platform's.
        if not uid:
            raise UidMissing(
                f"{path}: [head] uid: is not set, and {origin} has no {config.head.base_ini_uid_key}. "
                "Run: cw-headctl setup"
            )
        config = replace(
            config, head=replace(config.head, uid=_parse_value(UID, uid, origin, config.head.base_ini_uid_key))
        )
    storage = base.get(config.head.base_ini_storage_key)
    if storage and "root" not in given.get("files", {}):
        root = _parse_value(PATH, storage, origin, config.head.base_ini_storage_key)
        config = replace(config, files=replace(config.files, root=root))
    platform_root = Path(storage) if storage else FilesConfig().root
    _check_state_outside_store(config, path)
    _check_heartbeat(config, path)
    # GET /head/peerurl is public, so it must not have a password.
    peer_url = _CREDENTIALS.sub("//", base.get("etcd.peer_url", ""))
    return replace(
        config, peer_url=peer_url, store_from_platform=is_platform and _overlap(config.files.root, platform_root)
    )


def saved_uid(state: Path) -> str:
    """Return the uid with which the agent last ran in this state directory, or an empty text."""
    try:  # The caller may be root, and the directory belongs to the agent.
        with open(os.open(state / UID_FILE, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            return UID.parse(os.read(file.fileno(), 64).decode().strip())
    except (OSError, ValueError):
        return ""


def _overlap(first: Path, second: Path) -> bool:
    """Return whether one directory is the other or contains it, also through a link or a second mount."""
    with contextlib.suppress(OSError):
        if first.samefile(second):
            return True
    first, second = Path(os.path.realpath(first)), Path(os.path.realpath(second))
    return first.is_relative_to(second) or second.is_relative_to(first)


def reload(live: LiveConfig, path: Path, environ: Mapping[str, str] | None = None) -> tuple[list[str], list[str]]:
    """Read the file again. Returns the keys that have changed, and the keys that need a restart.

    Raises ConfigError, and changes nothing, if the file is not valid.
    """
    fresh = load(path, environ)
    changed, later = changed_keys(live.config, fresh)
    if changed and not path.exists():  # The store of the lost file would stay in use, but without `files.keep`.
        raise ConfigError(f"{path}: does not exist. Put it back, or restart the agent to use the defaults")
    for key in later:
        section, _, name = key.partition(".")
        kept = {name: getattr(getattr(live.config, section), name)}
        fresh = replace(fresh, **{section: replace(getattr(fresh, section), **kept)})
    live.config = replace(fresh, peer_url=live.config.peer_url, store_from_platform=live.config.store_from_platform)
    return changed, later


def changed_keys(used: Config, fresh: Config) -> tuple[list[str], list[str]]:
    """Compare two configurations. Returns the keys that need a reload, and the keys that need a restart."""
    changed: list[str] = []
    later: list[str] = []
    for section in SECTIONS:
        old, new = getattr(used, section), getattr(fresh, section)
        for name, spec in keys(section).items():
            if getattr(old, name) != getattr(new, name):
                (later if spec.metadata["restart"] else changed).append(f"{section}.{name}")
    if used.retired.trusts_heads_without_ca != fresh.retired.trusts_heads_without_ca:
        changed.append("access.known_heads")
    names = sorted(used.checks.keys() | fresh.checks.keys())
    return changed + [f"check {name}" for name in names if used.checks.get(name) != fresh.checks.get(name)], later


def _parse_file(path: Path, text: str) -> ParsedFile:
    found: ParsedFile = {}
    for (section, name), (where, raw) in _parse_lines(path, text).items():
        if not name:
            found[section] = {"": (where, None)}
            continue
        specs = keys(section.partition(" ")[0])
        kind = specs[name].metadata["kind"] if name in specs else RETIRED_KEYS.get(section, {}).get(name)
        if kind is None:
            raise ConfigError(f"{where}: [{section}] {name}: is not a key; must be one of {', '.join(specs)}")
        if re.search(r"\s[#;]", raw):
            raise ConfigError(f"{where}: [{section}] {name}: is followed by a comment; must be alone on its line")
        value = _parse_value(kind, raw, where, f"[{section}] {name}")
        found[section][name] = (where, value)
    return found


def _parse_lines(path: Path, text: str) -> dict[tuple[str, str], tuple[str, str]]:
    """Return the place and the text of each value, by section and key. The key "" is the header of the section."""
    found: dict[tuple[str, str], tuple[str, str]] = {}
    section = name = ""
    key_indent = 0
    for number, line in enumerate(text.splitlines(), 1):
        where, value = f"{path}:{number}", ""
        if not line.strip():
            name = ""  # An empty line ends the value.
            continue
        if line.lstrip()[0] in "#;":
            continue
        indent = len(line) - len(line.lstrip())
        if name and indent > key_indent:  # The value continues.
            place, begin = found[section, name]
            found[section, name] = place, f"{begin}\n{line.strip()}"
            continue
        key_indent = indent
        if header := SECTION_HEADER.fullmatch(line):
            section, name = _parse_header(header[1], where), ""
        elif not section:
            raise ConfigError(f"{where}: comes before any section; must follow a header such as [head]")
        elif pair := _KEY.fullmatch(line):
            name, value = pair.groups()
        else:
            raise ConfigError(f"{where}: is not `key = value`; must be that or a comment")
        if (section, name) in found:
            raise ConfigError(f"{where}: [{section}] {f'{name}: ' if name else ''}appears twice; must appear once")
        found[section, name] = where, value
    return found


def _parse_header(header: str, where: str) -> str:
    """Return the name of a section. Raises ConfigError."""
    kind, _, name = header.partition(" ")
    if header in SECTIONS:
        return header
    if kind not in REPEATED:
        names = ", ".join([*SECTIONS, *(f"{repeated} NAME" for repeated in REPEATED)])
        raise ConfigError(f"{where}: [{header}] is not a section; must be one of {names}")
    name = _parse_value(SERVICE_NAME, name, where, f"[{header}] NAME")
    return f"{kind} {name.removesuffix('.service')}"


def _build_config(given: ParsedFile) -> Config:
    values = {section: _without_header(given.get(section, {})) for section in SECTIONS}
    old = {name: values[section].pop(name, None) for section, names in RETIRED_KEYS.items() for name in names}
    retired = RetiredKeys(**old, has_addresses=bool(old["known_heads"]) and "addresses" in values["access"])
    if retired.addresses:
        values["access"]["addresses"] = retired.addresses
    made = {section: cls(**values[section]) for section, cls in SECTIONS.items()}
    checks = {}
    for section, settings in given.items():
        if section.startswith("check "):
            checks[section.removeprefix("check ")] = check = CheckConfig(**_without_header(settings))
            _check_target(check, section, settings[""][0])
    return Config(**made, checks=checks, retired=retired)


def _without_header(settings: dict[str, tuple[str, Any]]) -> dict[str, Any]:
    return {name: value for name, (_, value) in settings.items() if name}


def _check_target(check: CheckConfig, section: str, where: str) -> None:
    """Raises ConfigError unless a health check has one target, and a CA only with an https URL."""
    if bool(check.tcp) == bool(check.http):
        has = "both tcp and http" if check.tcp else "neither tcp nor http"
        raise ConfigError(f"{where}: [{section}] has {has}; must have one of them")
    if check.ca and not check.http.startswith("https:"):
        raise ConfigError(f"{where}: [{section}] ca: is set without an https URL; must be used with http = https://...")


def _parse_value(kind: ValueType[Any], raw: str, where: str, name: str) -> Any:
    try:
        return kind.parse(raw.strip())
    except ValueError:
        shown = _CREDENTIALS.sub("//...@", raw.strip())[:80]
        raise ConfigError(f"{where}: {name}: {shown!r} is not allowed; must be {kind.allowed}") from None


def _check_state_outside_store(config: Config, path: Path) -> None:
    """Raises ConfigError if the file store contains the agent's own files: they would count as unused."""
    root = config.files.root
    own = config.state.directory
    if own.is_relative_to(root):
        raise ConfigError(
            f"{path}: [files] root: {root} contains the agent's keys and database ({own}), which would count as unused "
            "files; must be a directory of its own"
        )


def _check_heartbeat(config: Config, path: Path) -> None:
    """Raises ConfigError if a head would be suspect between two heartbeats."""
    heartbeat = config.heartbeat
    if heartbeat.interval >= heartbeat.suspect:
        raise ConfigError(
            f"{path}: [heartbeat] interval: {heartbeat.interval:g} s is not less than suspect "
            f"({heartbeat.suspect:g} s); must be at most a third of suspect. Change suspect and timeout first, on all "
            "heads"
        )


def _read_text(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8-sig")
    except FileNotFoundError:
        if path == CONFIG_PATH:
            return ""
        raise ConfigError(f"{path}: does not exist") from None
    except (OSError, UnicodeDecodeError) as err:
        raise ConfigError(f"{path}: cannot be read: {getattr(err, 'strerror', None) or 'not UTF-8'}") from None


def _read_base_ini(config: Config, env: Mapping[str, str]) -> tuple[dict[str, str] | None, str]:
    """Return the needed keys of base.ini, and its path for messages. Other keys may be secrets.

    The keys are None if the file does not exist: then this head has no platform.
    """
    wanted = {config.head.base_ini_uid_key, config.head.base_ini_storage_key, "etcd.peer_url"}
    path = config.head.base_ini
    credential = Path(env["CREDENTIALS_DIRECTORY"]) / "base.ini" if "CREDENTIALS_DIRECTORY" in env else None
    source = credential if credential and credential.exists() else path
    try:
        text = source.read_text(encoding="utf-8-sig", errors="replace")
    except OSError as err:
        is_missing = isinstance(err, FileNotFoundError | NotADirectoryError)
        return None if is_missing else {}, f"{path} (which cannot be read: {err.strerror})"
    if source == credential and text.startswith(ABSENT_CREDENTIAL):
        return None, f"{path} (which did not exist when the service started)"
    found: dict[str, str] = {}
    for line in text.splitlines():
        pair = _KEY.fullmatch(line)
        if pair and pair[1] in wanted:
            found[pair[1]] = pair[2]
    return found, str(path)
