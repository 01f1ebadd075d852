"""Reads head-agent.ini, or a file of its format, into typed values. Each error names the file and the line."""

import re
from pathlib import Path
from typing import Any

from agent.base.text.advice import Message, Text
from agent.base.text.forms import FormError, decode_text
from agent.config import ini
from agent.config.auto_file import AUTO_BACKUP, AUTO_PATH
from agent.config.compat import RETIRED_KEYS, RetiredKeys
from agent.config.sections import NAMES, REPEATED, SECTIONS, CheckConfig, keys
from agent.config.values import FILE_PATTERNS, SERVICE_NAME, ValueType
from agent.config.whole import Config

CONFIG_PATH = Path("/etc/clusterware-head-agent/head-agent.ini")
"""The configuration file of the service and the commands. If it is missing, every key has its default."""
URL_CREDENTIALS = re.compile(r"//\S*@")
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


def read_text(path: Path) -> str:
    """Return the text of a configuration file. Bytes that are not UTF-8 are surrogate escapes. Raises ConfigError."""
    try:
        return decode_text(path.read_bytes())
    except FileNotFoundError:
        if path in (CONFIG_PATH, AUTO_PATH, AUTO_BACKUP):
            return ""
        raise ConfigError(f"{path}: does not exist") from None
    except OSError as err:
        is_denied = isinstance(err, PermissionError)
        raise ConfigError(f"{path}: cannot be read: {err.strerror}", is_denied=is_denied) from None
    except FormError as err:
        raise ConfigError(f"{path}: cannot be read: {err}") from None


def parse_file(path: Path, text: str) -> ParsedFile:
    """Return the values in the text of a file. Raises ConfigError."""
    found: ParsedFile = {}
    section = ""
    for entry in ini.scan(ini.split_lines(text), NAMES):
        where = f"{path}:{entry.first + 1}"
        name = entry.key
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
        kind = kind_of(section, name, where)
        value = _parse_entry(kind, entry.value, where, f"[{section}] {name}")
        place, before = found[section].setdefault(name, (where, value))
        if before != value and kind is FILE_PATTERNS:  # In doubt, a file is kept.
            found[section][name] = f"{place} and {entry.first + 1}", before + value
        elif before != value:
            line = place.rpartition(":")[2]
            raise ConfigError(
                f"{where}: [{section}] {name}: appears twice, with another value in line {line}; keep one"
            )
    return found


def locate_keys(parsed: ParsedFile) -> dict[str, str]:
    return {f"{section}.{name}": where for section in parsed for name, (where, _) in parsed[section].items() if name}


def kind_of(section: str, name: str, where: str) -> ValueType[Any]:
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
    return parse_value(kind, value, where, name)


def _parse_header(header: str, where: str) -> str:
    """Return the name of a section. Raises ConfigError."""
    kind, _, name = header.partition(" ")
    if header in SECTIONS:
        return header
    if kind not in REPEATED:
        names = ", ".join([*SECTIONS, *(f"{repeated} NAME" for repeated in REPEATED)])
        raise ConfigError(f"{where}: [{header}] is not a section; must be one of {names}")
    name = parse_value(SERVICE_NAME, name, where, f"[{header}] NAME")
    return f"{kind} {name.removesuffix('.service')}"


def parse_value[T](kind: ValueType[T], raw: str, where: str, name: str) -> T:
    try:
        return kind.parse(raw.strip())
    except ValueError as err:
        shown = URL_CREDENTIALS.sub("//...@", raw.strip())[:80]
        cause = f": {err}" if isinstance(err, FormError) else f"; must be {kind.allowed}"
        raise ConfigError(f"{where}: {name}: {shown!r} is not allowed{cause}") from None


def build_config(given: ParsedFile) -> Config:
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
