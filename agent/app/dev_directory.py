"""The directory of `clusterware-head-agent --dev`: its lock, its SSH key, its ports, and its configuration."""

import contextlib
import fcntl
import os
import shlex
import shutil
import socket
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from agent.base.disks import file_presence
from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Conflict, Unavailable
from agent.base.text.formatting import join_some
from agent.base.text.forms import FormError
from agent.cluster.etcd_member.settings import SETTINGS_FILE
from agent.config import Config, ConfigError, ini, load
from agent.config.editor import set_key
from agent.config.mode import DEV_ADDRESS, DEV_CONFIG, DEV_LOG, DEV_MARKER
from agent.config.saved_uid import saved_uid
from agent.config.sections import TFTP_ROOTS

SOCKET, STORE, STATE, SSH_KEY = "agent.sock", "store", "state", "ssh_key"
_OWN_NAMES = frozenset((DEV_MARKER, DEV_CONFIG, DEV_LOG, SOCKET, STORE, STATE, SSH_KEY))
_DRAFT_NAMES = frozenset(f".{name}.new" for name in _OWN_NAMES)
"""What `write_atomically` leaves if the process is killed."""
ETC = "etc"
_USER_PLACES = frozenset(Path(place.lstrip("/")) for place in (ETC, *TFTP_ROOTS))
"""Where the user puts mounts, exports and boot menus. The agent only reads there, so each may be a link."""

FIRST_CONFIG = """\
# The configuration of `clusterware-head-agent --dev`. You may change it: SIGHUP reloads it.
# Each start sets the paths and the addresses again.

[head]
uid = {uid}

[api]
drain = 0s

[access]
addresses = none

[services]
patterns = *.service

[files]
min_age = 2s
"""


class Ports(NamedTuple):
    """The ports of an agent and of its etcd."""

    api: int
    etcd_client: int
    etcd_peer: int


_PORT_KEYS = (("api", "listen"), ("etcd", "client_port"), ("etcd", "peer_port"))
"""The section and the key for each of `Ports`."""


@contextlib.contextmanager
def open_directory(given: Path | None) -> Iterator[Path]:
    """Lock the directory, and yield its absolute path. Without one, make a temporary one, and remove it afterwards.

    Raises Conflict if it is not the agent's to use, or Unavailable.
    """
    with contextlib.ExitStack() as stack:
        try:
            if given is None:
                given = Path(tempfile.mkdtemp(prefix="clusterware-dev-"))
                stack.callback(shutil.rmtree, given, ignore_errors=True)
            directory = Path(os.path.realpath(given))
            _check_name(directory)
            with contextlib.suppress(FileExistsError):  # `open` says what it is.
                directory.mkdir(mode=0o700, parents=True)
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, descriptor)
            _lock(descriptor, directory)
            _check_contents(directory)
            directory.chmod(0o700)
            (directory / DEV_MARKER).touch()
            (directory / STORE).mkdir(exist_ok=True)
        except OSError as err:
            raise Unavailable(f"cannot use {given or 'a temporary directory'}: {err.strerror}") from err
        stack.callback((directory / SOCKET).unlink, missing_ok=True)
        yield directory


@contextlib.contextmanager
def reserve_ports(directory: Path) -> Iterator[Ports]:
    """Hold the ports of the last start, or free ones. Raises Conflict if a member of a cluster cannot have its own.

    Without `listen`, the agent and its etcd can bind them too, but the kernel gives them to nobody else.
    """
    entries = ini.scan(ini.split_lines(_read_config(directory)), ())
    saved = {(entry.section, entry.key): ini.clean_value(entry.value).rpartition(":")[2] for entry in entries}
    with contextlib.ExitStack() as stack:
        ports = []
        for key in _PORT_KEYS:
            reserved = stack.enter_context(socket.socket())
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                reserved.bind((DEV_ADDRESS, int(saved.get(key, 0))))
            except (OSError, ValueError, OverflowError) as err:
                if (directory / STATE / SETTINGS_FILE).exists():
                    raise Conflict(
                        f"cannot use port {saved.get(key)}, which this head has in its cluster: {err}. Stop the "
                        f"program that has it, or set another [{key[0]}] {key[1]} in {directory / DEV_CONFIG}"
                    ) from err
                reserved.bind((DEV_ADDRESS, 0))
            ports.append(reserved.getsockname()[1])
        yield Ports(*ports)


def configure(directory: Path, ports: Ports) -> Config:
    """Write the SSH key and the configuration, and return it. Raises ConfigError, Unavailable."""
    if not file_presence.exists(directory / SSH_KEY):
        key = ed25519.Ed25519PrivateKey.generate()
        write_atomically(directory / SSH_KEY, key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
    path = directory / DEV_CONFIG
    text = _set_keys(_read_config(directory), _fixed_keys(directory, ports))
    if etcd := shutil.which("etcd"):
        text = set_key(text, "etcd", "binary", os.path.abspath(etcd))
    config = load(path, {}, text)
    write_atomically(path, text.encode())
    return config


def _read_config(directory: Path) -> str:
    path = directory / DEV_CONFIG
    try:
        if not file_presence.exists(path):
            return FIRST_CONFIG.format(uid=saved_uid(directory / STATE) or uuid4().hex)
        return path.read_text("utf-8-sig", "replace")
    except OSError as err:
        raise ConfigError(f"{path}: cannot be read: {err.strerror}") from err


def _fixed_keys(directory: Path, ports: Ports) -> dict[tuple[str, str], object]:
    """Return the values that keep the agent in its directory and on this machine, by section and key."""
    return {
        ("head", "base_ini"): "/nonexistent",
        ("api", "listen"): f"{DEV_ADDRESS}:{ports.api}",
        ("api", "url"): f"https://{DEV_ADDRESS}:{ports.api}",
        ("api", "names"): "localhost",
        ("api", "socket"): directory / SOCKET,
        ("auth", "ssh_key"): directory / SSH_KEY,
        ("files", "root"): directory / STORE,
        ("etcd", "client_port"): ports.etcd_client,
        ("etcd", "peer_port"): ports.etcd_peer,
        ("etcd", "endpoints"): "",
        ("state", "directory"): directory / STATE,
    }


def _set_keys(text: str, values: Mapping[tuple[str, str], object]) -> str:
    for (section, key), value in values.items():
        text = set_key(text, section, key, str(value))
    return text


def _check_name(directory: Path) -> None:
    """Raise Conflict if the configuration cannot have the path, or would read it as another one."""
    with contextlib.suppress(ConfigError, FormError):
        text = _set_keys(FIRST_CONFIG.format(uid="0" * 32), _fixed_keys(directory, Ports(1, 2, 3)))
        if load(directory / DEV_CONFIG, {}, text).files.root == directory / STORE:
            return
    raise Conflict(f"cannot use {str(directory)!r}: a configuration file cannot have this path. Use a simpler name")


def _lock(descriptor: int, directory: Path) -> None:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        status = shlex.join(["cw-headctl", "--socket", str(directory / SOCKET), "status"])
        raise Conflict(f"cannot use {directory}: another agent runs in it. To see it: {status}") from None


def _check_contents(directory: Path) -> None:
    """Raise Conflict unless the directory is this user's, and is empty or that of an earlier start."""
    todo = "Name a new or empty directory, or none"
    if directory.stat().st_uid != os.geteuid():
        raise Conflict(f"cannot use {directory}: it belongs to another user. {todo}")
    is_own = (directory / DEV_MARKER).is_file()
    foreign = sorted(_find_foreign(directory, directory) if is_own else os.listdir(directory))
    if foreign:
        names = join_some([repr(name) for name in foreign])
        raise Conflict(f"cannot use {directory}: it has files that --dev did not make: {names}. {todo}")


def _find_foreign(directory: Path, parent: Path) -> Iterator[str]:
    """Yield the paths in `parent` that the agent neither makes nor reads, relative to its directory."""
    for path in parent.iterdir():
        relative = path.relative_to(directory)
        if relative in _USER_PLACES:
            continue
        if path.is_symlink():
            yield str(relative)
        elif path.is_dir() and any(relative in place.parents for place in _USER_PLACES):
            yield from _find_foreign(directory, path)
        elif str(relative) not in _OWN_NAMES | _DRAFT_NAMES:
            yield str(relative)
