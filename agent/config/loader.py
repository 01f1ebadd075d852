"""Combines head-agent.ini, head-agent.auto.ini and the platform's base.ini into the configuration, and reloads it."""

import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from agent.base.text.advice import Message, ctl
from agent.config.auto_file import AUTO_KEYS, AUTO_PATH, CLIENT_PORT, HEAD_UID, SSH_KEY, AutoValues
from agent.config.auto_reader import find_auto_file, parse_auto, select_auto_keys
from agent.config.base_ini import find_base_root, find_base_uid, find_peer_url, find_platform_stores, read_base_ini
from agent.config.mode import Mode
from agent.config.parser import (
    ConfigError,
    ParsedFile,
    build_config,
    kind_of,
    locate_keys,
    parse_file,
    parse_value,
    read_text,
)
from agent.config.saved_uid import UID_FILE, saved_uid
from agent.config.sections import SECTIONS, FilesConfig, keys
from agent.config.whole import Config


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
    given = parse_file(path, read_text(path) if text is None else text)
    stored: ParsedFile = {}
    auto_path = AUTO_PATH
    if auto is None:
        if len(select_auto_keys(given)) < len(AUTO_KEYS):
            auto_path = find_auto_file(build_config(given).state.directory)
            stored = parse_auto(auto_path)
        auto = select_auto_keys(stored)
    for key in auto.keys() & {SSH_KEY, CLIENT_PORT}:
        section, name = key.split(".")
        where = str(auto_path)
        value = parse_value(kind_of(section, name, where), auto[key], where, key)
        given.setdefault(section, {}).setdefault(name, (where, value))
    config = build_config(given)
    origins = locate_keys(given)
    head, files = config.head, config.files
    base, exists, origin = read_base_ini(config, env)
    stores, doubt = find_platform_stores(base, head.base_ini_storage_key, origin) if exists else ([], "")
    if not head.uid:
        uid = find_base_uid(base, config, origin) if base else None
        origins["head.uid"] = f"{origin}: {head.base_ini_uid_key}"
        if not uid and text is None and not path.exists():
            uid, stores = saved_uid(config.state.directory), [files.root]  # The default store is the platform's.
            origins["head.uid"] = str(config.state.directory / UID_FILE)
        elif HEAD_UID in auto and (not uid or auto[HEAD_UID] == saved_uid(config.state.directory)):
            uid = auto[HEAD_UID]  # A head that has run keeps its uid when the platform is installed later.
            origins[HEAD_UID] = str(auto_path)
        if not uid:
            problem = f"{path}: [head] uid: is not set, and {origin} has no {head.base_ini_uid_key}."
            raise UidMissing(
                Message(t"{problem} Run: {ctl('setup', root=True)}"),
                is_denied=exists and not os.access(head.base_ini, os.R_OK, effective_ids=True),
            )
        head = replace(head, uid=uid)
    root, root_doubt = None, ""
    if base and "files.root" not in origins:
        root, root_doubt = find_base_root(base, head.base_ini_storage_key, origin)
    if root:
        files, origins["files.root"] = replace(files, root=root), f"{origin}: {head.base_ini_storage_key}"
    if doubt and files.root == FilesConfig().root and not os.path.islink(files.root):
        stores = [files.root]  # The platform is installed, and nothing shows that its store has moved.
    config = replace(
        config,
        head=head,
        files=files,
        origins=origins,
        auto_lines={key: line for key, line in locate_keys(stored).items() if origins.get(key) == str(auto_path)},
        peer_url=find_peer_url(base),
        store_from_platform=bool(doubt) or any(_overlap(files.root, store) for store in stores),
        is_platform_store=bool(root) or any(_is_within(files.root, store) for store in stores),
        store_doubt=doubt,
        root_doubt=root_doubt,
    )
    _check_state_outside_store(config, path)
    _check_boot_directory(config, path)
    _check_heartbeat(config, path)
    return config


def _overlap(first: Path, second: Path) -> bool:
    return _is_within(first, second) or _is_within(second, first)


def _is_within(inner: Path, outer: Path) -> bool:
    """Return whether one directory is the other or below it, also through a link or a second mount."""
    with contextlib.suppress(OSError):
        if inner.samefile(outer):
            return True
    return Path(os.path.realpath(inner)).is_relative_to(os.path.realpath(outer))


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
    fresh = replace(fresh, is_platform_store=used.is_platform_store)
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
