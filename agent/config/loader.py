"""Loads the configuration from head-agent.ini and the platform's base.ini."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeVar

from agent.base.disks import file_presence
from agent.base.text.advice import Message, Text, ctl
from agent.base.text.forms import FormError, decode_text, normalize_uid
from agent.config import ini
from agent.config.auto_file import (
    AUTO_BACKUP,
    AUTO_KEYS,
    AUTO_PATH,
    CLIENT_PORT,
    HEAD_UID,
    IGNORE_BACKUP_MARK,
    SSH_KEY,
    AutoValues,
)
from agent.config.base_ini import BaseIni
from agent.config.compat import RETIRED_KEYS, RetiredKeys
from agent.config.mode import Mode
from agent.config.sections import NAMES, REPEATED, SECTIONS, CheckConfig, FilesConfig, keys
from agent.config.values import FILE_PATTERNS, PATH, SERVICE_NAME, UID, ValueType
from agent.config.whole import Config

T = TypeVar("T")

CONFIG_PATH = Path("/etc/clusterware-head-agent/head-agent.ini")
"""The configuration file of the service and the commands. If it is missing, every key has its default."""
UID_FILE = "uid"
"""In the state directory. With it, a head keeps its uid if the configuration is lost."""
ABSENT_CREDENTIAL = "# absent:"
"""The start of the text that the unit sets for a missing credential file (SetCredential=)."""
_CREDENTIALS = re.compile(r"//\S*@")
"""The user and password in a URL. No message may contain them."""


ParsedFile = dict[str, dict[str, tuple[str, Any]]]
"""Section -> key -> (file and line, value). The key "" is the header of the section."""


class ConfigError(Exception):
    """The configuration is not valid. The text is one line: file, line, key, allowed values."""

    def __init__(self, text: Text, *, is_denied: bool = False) -> None:
        super().__init__(str(text))
        self.message = Message.of(text)
        self.is_denied = is_denied
        """True if this user may not read a file that the configuration needs."""


class UidMissing(ConfigError):
    """The configuration has no UID: this head is not set up yet."""


@dataclass(slots=True)
class LiveConfig:
    """The present configuration. A reload replaces `config`, so read it at each use."""

    config: Config
    mode: Mode = field(default_factory=Mode)


def load(
    path: Path, environ: Mapping[str, str] | None = None, text: str | None = None, auto: AutoValues | None = None
) -> Config:
    """Load and check the configuration. Raises ConfigError.

    `environ` has the directory of the systemd credentials (default: os.environ). `text` is used instead of the file,
    and `auto` instead of head-agent.auto.ini.
    """
    env = os.environ if environ is None else environ
    given, doubts = _parse_file(path, read_text(path) if text is None else text)
    stored: ParsedFile = {}
    auto_path = AUTO_PATH
    if auto is None:
        if len(_select_auto_keys(given)) < len(AUTO_KEYS):
            auto_path = _find_auto_file(_build_config(given).state.directory)
            stored = _parse_auto(auto_path)
        auto = _select_auto_keys(stored)
    for key in auto.keys() & {SSH_KEY, CLIENT_PORT}:
        section, name = key.split(".")
        where = str(auto_path)
        value = _parse_value(_kind_of(section, name, where), auto[key], where, key)
        given.setdefault(section, {}).setdefault(name, (where, value))
    config = _build_config(given)
    origins = _locate_keys(given)
    head, files = config.head, config.files
    base, exists, origin = read_base_ini(config, env)
    stores, doubt = _platform_stores(base, head.base_ini_storage_key, origin) if exists else ([], "")
    if not head.uid:
        uid = _base_uid(base, config, origin) if base else None
        origins["head.uid"] = f"{origin}: {head.base_ini_uid_key}"
        if not uid and text is None and not path.exists():
            uid, stores = saved_uid(config.state.directory), [files.root]  # The default store is the platform's.
            origins["head.uid"] = str(config.state.directory / UID_FILE)
        elif HEAD_UID in auto and (not uid or auto[HEAD_UID] == saved_uid(config.state.directory)):
            uid = auto[HEAD_UID]  # A head that has run keeps its uid when the platform is installed later.
            origins[HEAD_UID] = str(auto_path)
        if not uid:
            raise UidMissing(
                Message(
                    "{} Run: {}",
                    f"{path}: [head] uid: is not set, and {origin} has no {head.base_ini_uid_key}.",
                    ctl("setup", root=True),
                ),
                is_denied=exists and not os.access(head.base_ini, os.R_OK, effective_ids=True),
            )
        head = replace(head, uid=uid)
    root, root_doubt = None, ""
    if base and "files.root" not in origins:
        root, root_doubt = _base_root(base, head.base_ini_storage_key, origin)
    if root:
        files, origins["files.root"] = replace(files, root=root), f"{origin}: {head.base_ini_storage_key}"
    config = replace(
        config,
        head=head,
        files=files,
        origins=origins,
        auto_lines={key: line for key, line in _locate_keys(stored).items() if origins.get(key) == str(auto_path)},
        doubts=tuple(doubts),
        peer_url=_peer_url(base),
        store_from_platform=bool(doubt) or any(_overlap(files.root, store) for store in stores),
        store_doubt=doubt,
        root_doubt=root_doubt,
    )
    _check_state_outside_store(config, path)
    _check_boot_directory(config, path)
    _check_heartbeat(config, path)
    return config


def read_auto(state: Path) -> dict[str, str]:
    """Return the values of head-agent.auto.ini, which need not exist. Raises ConfigError."""
    return _select_auto_keys(_parse_auto(_find_auto_file(state)))


def locate_auto(state: Path, key: str) -> str:
    """Return the file and the line of a value of `read_auto`. Raises ConfigError."""
    return _locate_keys(_parse_auto(_find_auto_file(state)))[key]


def _parse_auto(path: Path) -> ParsedFile:
    parsed, _ = _parse_file(path, read_text(path))
    return parsed


def _find_auto_file(state: Path) -> Path:
    """Return head-agent.auto.ini, or its backup if the file is gone and the backup is that of this head."""
    if os.path.lexists(AUTO_PATH):
        return AUTO_PATH
    try:  # A machine without a state was reset, or is a clone.
        is_own = file_presence.lexists(state / UID_FILE) and not file_presence.lexists(state / IGNORE_BACKUP_MARK)
    except OSError:  # An operator may not look there.
        is_own = True
    return AUTO_BACKUP if is_own else AUTO_PATH


def _locate_keys(parsed: ParsedFile) -> dict[str, str]:
    return {f"{section}.{name}": where for section in parsed for name, (where, _) in parsed[section].items() if name}


def find_auto_keys(path: Path, text: str) -> dict[str, str]:
    """Return the values that the site's configuration has for the keys of head-agent.auto.ini. Raises ConfigError."""
    parsed, _ = _parse_file(path, text)
    return _select_auto_keys(parsed)


def _select_auto_keys(parsed: ParsedFile) -> dict[str, str]:
    values = {f"{section}.{name}": value for section in parsed for name, (_, value) in parsed[section].items()}
    return {key: str(values[key]) for key in AUTO_KEYS if values.get(key)}


def _platform_stores(base: BaseIni | None, key: str, origin: str) -> tuple[list[Path], str]:
    """Return the directories that can be the platform's store, or else why it can be any directory."""
    try:
        return (base.possible_stores(key, FilesConfig().root), "") if base else ([], origin)
    except FormError as err:
        return [], f"{origin} ({err})"


def _base_uid(base: BaseIni, config: Config, origin: str) -> str | None:
    """Return the uid in base.ini. If PasteDeploy finds none: the only one, or that with which this head ran."""
    key = config.head.base_ini_uid_key
    written = {uid for uid in map(normalize_uid, base.in_any_line(key)) if re.fullmatch("[a-z0-9]{32}", uid)}
    if len(written) > 1:
        written &= {saved_uid(config.state.directory)}
    other = next(iter(written), None)
    try:
        return _base_value(base.get, key, UID, origin) or other
    except ConfigError:
        if other:
            return other
        raise


def _base_root(base: BaseIni, key: str, origin: str) -> tuple[Path | None, str]:
    """Return the store in base.ini. If that is ambiguous: the last path, with which version 0.2.0 ran, and why."""
    try:
        return _base_value(base.store, key, PATH, origin), ""
    except ConfigError as err:
        with contextlib.suppress(IndexError, ValueError):
            return PATH.parse(base.in_any_line(key)[-1]), str(err)
        raise


def _base_value(read: Callable[[str], str], key: str, kind: ValueType[T], origin: str) -> T | None:
    """Return a value of base.ini, or None if it has none. Raises ConfigError."""
    try:
        text = read(key)
    except FormError as err:
        raise ConfigError(f"{origin}: {key}: {err}") from None
    return _parse_value(kind, text, origin, key) if text else None


def _peer_url(base: BaseIni | None) -> str:
    """Return `etcd.peer_url` without a user and a password, because GET /head/peerurl is public."""
    try:
        return _CREDENTIALS.sub("//", base.get("etcd.peer_url")) if base else ""
    except FormError:
        return ""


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
    origins = {key: where for key, where in fresh.origins.items() if key not in later}
    origins |= {key: where for key, where in live.config.origins.items() if key in later}
    for key in later:
        section, _, name = key.partition(".")
        kept = {name: getattr(getattr(live.config, section), name)}
        fresh = replace(fresh, **{section: replace(getattr(fresh, section), **kept)})
    used = live.config
    fresh = replace(fresh, store_from_platform=used.store_from_platform, store_doubt=used.store_doubt)
    root_doubt = used.root_doubt if "files.root" in later else fresh.root_doubt
    live.config = replace(fresh, origins=origins, peer_url=used.peer_url, root_doubt=root_doubt)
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


def _parse_file(path: Path, text: str) -> tuple[ParsedFile, list[str]]:
    """Return the values, and the warnings about them."""
    found: ParsedFile = {}
    doubts = []
    section = ""
    for entry in ini.scan(ini.split_lines(text), NAMES):
        where, name = f"{path}:{entry.first + 1}", entry.key
        if name == "":
            section = _parse_header(entry.section, where)
            found.setdefault(section, {"": (where, None)})
            continue
        if not section:
            raise ConfigError(f"{where}: comes before any section; must follow a header such as [head]")
        if name is None:
            raise ConfigError(
                f"{where}: is not `key = value`; must be that, a comment, or indented to continue a value"
            )
        kind = _kind_of(section, name, where)
        value = _parse_entry(kind, entry.value, where, f"[{section}] {name}")
        if kind.doubt and (doubt := kind.doubt(ini.clean_value(entry.value))):
            doubts.append(f"{where}: [{section}] {name}: {doubt}")
        place, before = found[section].setdefault(name, (where, value))
        if before != value and kind is FILE_PATTERNS:  # In doubt, a file is kept.
            found[section][name] = f"{place} and {entry.first + 1}", before + value
        elif before != value:
            line = place.rpartition(":")[2]
            raise ConfigError(
                f"{where}: [{section}] {name}: appears twice, with another value in line {line}; keep one"
            )
    return found, doubts


def _kind_of(section: str, name: str, where: str) -> ValueType[Any]:
    """Return the type of a key. Raises ConfigError."""
    specs = keys(section.partition(" ")[0])
    kind = specs[name].metadata["kind"] if name in specs else RETIRED_KEYS.get(section, {}).get(name)
    if kind is None:
        home = next((f" (it belongs in [{other}])" for other in SECTIONS if name in keys(other)), "")
        raise ConfigError(f"{where}: [{section}] {name[:80]}: is not a key{home}; must be one of {', '.join(specs)}")
    return kind


def _parse_entry(kind: ValueType[Any], written: str, where: str, name: str) -> Any:
    """Parse a value with its quotes and comments. Raises ConfigError."""
    value = ini.clean_value(written)
    if re.search("[\ud800-\udfff]", value):
        raise ConfigError(f"{where}: {name}: is not UTF-8; save the file as UTF-8")
    if kind.is_list and any(map(ini.could_be_items, written.split("\n"))):
        raise ConfigError(
            f"{where}: {name}: what follows ` ;` can be a comment or a part of the list; must have a comma between "
            "items, and # before a comment"
        )
    if kind is FILE_PATTERNS:  # What looks like a comment can be a part of a name.
        value = written.encode(errors="replace").decode()
    return _parse_value(kind, value, where, name)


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
    """Raises ConfigError unless a health check has one target, and only the keys that fit it."""
    kinds = ("tcp", "http", "dns", "tftp", "ntp")
    given = [kind for kind in kinds if getattr(check, kind)]
    if len(given) != 1:
        has = f"both {given[0]} and {given[1]}" if given else "nothing to check"
        raise ConfigError(f"{where}: [{section}] has {has}; must have one of {', '.join(kinds)}")
    if check.status != CheckConfig().status and not check.http:
        raise ConfigError(f"{where}: [{section}] status: is set without http; must be used with http = URL")
    if check.ca and not check.http.startswith("https:"):
        raise ConfigError(f"{where}: [{section}] ca: is set without an https URL; must be used with http = https://...")


def _parse_value(kind: ValueType[T], raw: str, where: str, name: str) -> T:
    try:
        return kind.parse(raw.strip())
    except ValueError as err:
        shown = _CREDENTIALS.sub("//...@", raw.strip())[:80]
        cause = f": {err}" if isinstance(err, FormError) else f"; must be {kind.allowed}"
        raise ConfigError(f"{where}: {name}: {shown!r} is not allowed{cause}") from None


def _check_state_outside_store(config: Config, path: Path) -> None:
    """Raises ConfigError if the file store contains the agent's own files: they would count as unused."""
    root = config.files.root
    own = config.state.directory
    if own.is_relative_to(root):
        raise ConfigError(
            f"{path}: [files] root: {root} contains the agent's keys and database ({own}), which would count as unused "
            "files; must be a directory of its own"
        )


def _check_boot_directory(config: Config, path: Path) -> None:
    """Raises ConfigError if a web server would serve the store or the keys, or if the sets would count as unused."""
    boot = config.boot.directory
    for noun, other in (("file store", config.files.root), ("state directory", config.state.directory)):
        if boot and (boot.is_relative_to(other) or other.is_relative_to(boot)):
            raise ConfigError(
                f"{path}: [boot] directory: {boot} overlaps the {noun} {other}; must be a directory of its own"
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


def read_text(path: Path) -> str:
    """Return the text of a configuration file. Bytes that are not UTF-8 are surrogate escapes. Raises ConfigError."""
    try:
        return decode_text(path.read_bytes())
    except FileNotFoundError:
        if path in (CONFIG_PATH, AUTO_PATH, AUTO_BACKUP):
            return ""
        raise ConfigError(f"{path}: does not exist") from None
    except (OSError, UnicodeDecodeError) as err:
        why = getattr(err, "strerror", None) or "not UTF-8"
        raise ConfigError(f"{path}: cannot be read: {why}", is_denied=isinstance(err, PermissionError)) from None


def read_base_ini(config: Config, env: Mapping[str, str]) -> tuple[BaseIni | None, bool, str]:
    """Return base.ini if it can be read, whether it exists, and its path for messages."""
    path = config.head.base_ini
    credential = Path(env["CREDENTIALS_DIRECTORY"]) / "base.ini" if "CREDENTIALS_DIRECTORY" in env else None
    source = credential if credential and credential.exists() else path
    try:
        text = decode_text(source.read_bytes())
    except (OSError, UnicodeError) as err:
        exists = not isinstance(err, FileNotFoundError | NotADirectoryError)
        return None, exists, f"{path} (which cannot be read: {getattr(err, 'strerror', None) or 'not UTF-8'})"
    if source == credential and text.startswith(ABSENT_CREDENTIAL):
        return None, False, f"{path} (which did not exist when the service started)"
    return BaseIni(path, text), True, str(path)
