"""The system files that depend on the configuration: the polkit rule, and the drop-ins of the agent's units.

`cw-headctl config apply` writes them as root. The agent cannot write them, but reports if they differ.
"""

import fnmatch
import hashlib
import os
import re
import stat
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from agent.base.disks.mounts import find_data_disk, find_missing_mount
from agent.base.host.names import AGENT_UNIT as AGENT_UNIT
from agent.base.host.names import ETCD_COPY_UNIT
from agent.base.host.names import ETCD_UNIT as ETCD_UNIT
from agent.base.host.names import SERVICE_UNIT as SERVICE_UNIT
from agent.base.host.names import SOCKET_UNIT as SOCKET_UNIT
from agent.base.text.advice import Command, systemctl
from agent.base.text.service_names import full_name
from agent.config import Config
from agent.config.lookups import find_group_name
from agent.config.sections import EtcdConfig, StateConfig

AGENT_USER = "clusterware-agent"
"""The name of the daemon's user and group."""
ADMIN_GROUP = "clusterware-admin"
"""The name of the operators' group."""

POLKIT_RULE = Path("/etc/polkit-1/rules.d/60-clusterware-head-agent.rules")
SERVICE_DROP_IN = Path(f"/etc/systemd/system/{AGENT_UNIT}.service.d/50-config.conf")
SOCKET_DROP_IN = Path(f"/etc/systemd/system/{AGENT_UNIT}.socket.d/50-config.conf")
ETCD_DROP_IN = Path(f"/etc/systemd/system/{ETCD_UNIT}.d/50-config.conf")
ETCD_COPY_DROP_IN = Path(f"/etc/systemd/system/{ETCD_COPY_UNIT}.d/50-config.conf")
DROP_INS = (SERVICE_DROP_IN, SOCKET_DROP_IN, ETCD_DROP_IN, ETCD_COPY_DROP_IN)

_HEADER = "This follows the agent's configuration. Written by `cw-headctl config apply`: change that, not this."
"""Do not reword it: if the socket's file changes, an upgrade asks for a restart of the socket."""
_ALLOWED = "# polkit allows: "
"""Begins the line of the service's drop-in from which the agent learns what the rule allows."""
_DATA_DISK = "# With the whole disk writable, umount releases it."
"""Precedes a line that follows fstab and not the configuration. So a drop-in without it is not outdated."""
_UNIT_NAME_CHARACTER = r"[A-Za-z0-9_.:@\\-]"
"""The characters that a unit's name can have (systemd.unit(5))."""


def render(
    config: Config,
    store_gid: int | None = None,
    primaries: Sequence[str] = (),
    boot_target: Path | None = None,
    *,
    resolves_store: bool = False,
) -> dict[Path, str]:
    """Return the text of each file. Blocks.

    `store_gid` is the result of `store_group_id`. `primaries` are the primary names of units that the
    configuration names by an alias, because polkit gets the primary name (chronyd is chrony on Debian).
    With `boot_target`, the result of `read_boot_target`, the disk of the boot directory is not touched.
    With `resolves_store`, the unit has the target of a linked store. Otherwise systemd follows the link at each start.
    """
    patterns = config.services.patterns
    rule = _render_polkit_rule((*patterns, *primaries))
    store = _resolve_links(config.files.root) if resolves_store else config.files.root
    return {
        POLKIT_RULE: rule,
        SERVICE_DROP_IN: _render_service_drop_in(
            config, _render_polkit_rule(patterns), store, store_gid, primaries, boot_target
        ),
        SOCKET_DROP_IN: _render_socket_drop_in(config),
        ETCD_DROP_IN: _render_etcd_drop_in(config),
        ETCD_COPY_DROP_IN: _render_etcd_copy_drop_in(config),
    }


def find_differences(
    config: Config,
    read: Callable[[Path], str],
    store_gid: int | None = None,
    primaries: Sequence[str] = (),
    boot_target: Path | None = None,
    normalize: Callable[[str], str] = str,
) -> dict[Path, str | None]:
    """Return the files that match neither form of `render`, as `compare_files` does. Blocks."""

    def essence(text: str) -> str:
        return normalize(re.sub(f"(?m)^{re.escape(_DATA_DISK)}\n.*\n", "", text))

    unresolved, resolved = (
        compare_files(render(config, store_gid, primaries, boot_target, resolves_store=resolves), read, essence)
        for resolves in (False, True)
    )
    return {path: present for path, present in unresolved.items() if path in resolved}


def find_outdated_files(config: Config) -> list[Path]:
    """Return the files that do not match the configuration, as far as the agent can tell. Blocks for the store.

    The agent may not read polkit's rules, so the service's drop-in has the digest of the rule. The list of allowed
    units has primary names, which are not known here. The findings of services cover it.
    """
    from agent.base.host.accounts import GROUP_NAMES  # It needs asyncio, which would slow down cw-headctl.

    differences = find_differences(
        config,
        lambda path: path.read_text("utf-8"),
        store_group_id(config.files.root, GROUP_NAMES.get_blocking),
        boot_target=read_boot_target(config),
        normalize=without_allowed_units,
    )
    return list(differences)


def compare_files(
    wanted: Mapping[Path, str], read: Callable[[Path], str], normalize: Callable[[str], str] = str
) -> dict[Path, str | None]:
    """Return the files that differ from `wanted` after `normalize`, each with its text, or None if it is missing.

    `read` returns a file's text. If it raises OSError or UnicodeDecodeError, the result has the error instead. Files
    that may not be read are left out.
    """
    differences: dict[Path, str | None] = {}
    for path, text in wanted.items():
        present: str | None
        try:
            present = read(path)
        except FileNotFoundError:
            present = None
        except PermissionError:
            continue
        except (OSError, UnicodeDecodeError) as err:
            present = f"cannot be read: {err}"
        if present is None or normalize(present) != normalize(text):
            differences[path] = present
    return differences


def read_drop_ins() -> dict[str, str | None]:
    """Return the text of the present drop-ins of the agent and its etcd by unit, or None if there is none."""

    def read(path: Path) -> str | None:
        try:
            return without_allowed_units(path.read_text("utf-8", errors="replace"))
        except OSError:
            return None

    return {SERVICE_UNIT: read(SERVICE_DROP_IN), ETCD_UNIT: read(ETCD_DROP_IN)}


def read_allowed_units() -> list[str] | None:
    """Return the patterns of the units that the polkit rule allows. None if the drop-in does not say. Blocks."""
    try:
        lines = SERVICE_DROP_IN.read_text("utf-8", errors="replace").splitlines()
    except OSError:
        return None
    return next((line.removeprefix(_ALLOWED).split() for line in lines if line.startswith(_ALLOWED)), None)


def read_ssh_key_path() -> str | None:
    """Return the path of the key that systemd hands to the agent. None if there is no drop-in. Blocks."""
    found = re.search("(?m)^LoadCredential=ssh_host_key:(.+)$", read_drop_ins()[SERVICE_UNIT] or "")
    return found[1].replace("%%", "%") if found else None


def read_store_group_id() -> int | None:
    """Return the store's group that the drop-in gives the agent. Blocks."""
    found = re.search(r"(?m)^SupplementaryGroups=(\d+)$", read_drop_ins()[SERVICE_UNIT] or "")
    return int(found[1]) if found else None


def read_peer_port() -> int:
    """Return the peer port with which the drop-in of etcd was written. Blocks."""
    found = re.search(r"(?m)^ExecReload=.* sport = :(\d+)$", read_drop_ins()[ETCD_UNIT] or "")
    return int(found[1]) if found else EtcdConfig().peer_port


def read_boot_target(config: Config) -> Path | None:
    """Return where the boot directory led when the drop-in was written. Blocks, but not on that directory's disk."""
    link = re.escape(str(config.boot_directory))
    found = re.search(f"(?m)^# {link} leads to (.+)$", read_drop_ins()[SERVICE_UNIT] or "")
    return Path(found[1]) if found else config.boot_directory


def without_allowed_units(text: str) -> str:
    """Return a file without the list of allowed units. A change of that list needs no restart."""
    return re.sub(f"(?m)^{_ALLOWED}.*\n", "", text)


def is_booted() -> bool:
    """Return whether systemd runs (sd_booted(3))."""
    return Path("/run/systemd/system").is_dir()


def find_unusable_value(config: Config) -> str | None:
    """Return why a unit file cannot have a value of the configuration. systemd has no quotes in these settings."""
    for key, path in (
        ("[head] base_ini", config.head.base_ini),
        ("[auth] ssh_key", config.auth.ssh_key),
        ("[api] socket", config.api.socket),
    ):
        if str(path).endswith(("\\", " ")):
            return f"{key}: systemd cannot use {str(path)!r}, which ends with a space or a backslash. Use another path"
    if problem := program_problem(config.etcd.binary):
        return f"[etcd] binary: {problem}. Use another path"
    return None


def program_problem(program: Path) -> str | None:
    """Return why systemd refuses a path in ExecStart=, even in quotes."""
    if str(program).isprintable() and not set(str(program)) & set("\"'\\"):
        return None
    return f"systemd cannot run {str(program)!r}, which has a quote, a backslash or a control character"


def restart_command(units: Iterable[str]) -> Command:
    """Return the command that restarts some of the agent's units. The socket comes first."""
    return systemctl("restart", *sorted(set(units), reverse=True))


def store_group_id(root: Path, find_name: Callable[[int], str | None] = find_group_name) -> int | None:
    """Return the number of the group that the agent needs for the file store. Never that of root, or its own.

    None if the group has no name: systemd then refuses its number too. Also None if the path is a symbolic link.
    Another user could create one to give the agent a group. For a store that is not mounted: the present group.
    That group is not looked up again, because its directory service may be down. Raises what `find_name` raises.
    """
    present = read_store_group_id()
    if find_missing_mount(root):
        return present
    try:
        status = root.lstat()
    except OSError:
        return None
    if not stat.S_ISDIR(status.st_mode) or status.st_gid == 0:
        return None
    return status.st_gid if status.st_gid == present or find_name(status.st_gid) not in (None, AGENT_USER) else None


def unit_pattern_regex(pattern: str) -> str:
    """Convert a shell pattern for units to an anchored regular expression for JavaScript and Python."""
    parts: list[str] = []
    rest = pattern if pattern.endswith(".service") else f"{pattern}.service"
    while rest:
        if rest[0] == "*":
            part, rest = f"{_UNIT_NAME_CHARACTER}*", rest[1:]
        elif rest[0] == "?":
            part, rest = _UNIT_NAME_CHARACTER, rest[1:]
        elif match := re.match(r"\[!?+\]?+[^\]]*\]", rest):
            part, rest = _bracket_regex(match[0]), rest[match.end() :]
        else:
            part, rest = re.escape(rest[0]), rest[1:]
        parts.append(part)
    return f"^{''.join(parts)}$"


def _bracket_regex(bracket: str) -> str:
    """List the characters that a bracket expression matches. One range that polkit refuses would end the whole rule."""
    characters = re.findall(_UNIT_NAME_CHARACTER, "".join(map(chr, range(128))))
    members = "".join(character for character in characters if fnmatch.fnmatchcase(character, bracket))
    return f"[{re.escape(members)}]" if members else r"[^\s\S]"


def _render_polkit_rule(patterns: tuple[str, ...]) -> str:
    expressions = ",\n".join(f"        /{unit_pattern_regex(pattern)}/" for pattern in patterns)
    return f"""\
// {_HEADER}
// The agent's user may start, stop, restart, reload and reset the services that it supervises, and nothing else.
(function () {{
    var patterns = [
{expressions}
    ];

    function supervised(unit) {{
        return /\\.service$/.test(unit) && !/^{AGENT_UNIT}[.@-]/.test(unit) &&
            patterns.some(function (pattern) {{ return pattern.test(unit); }});
    }}

    function allowed(unit, verb) {{
        if (unit === "{AGENT_UNIT}.service")
            return verb === "restart" || verb === "reload";
        // Its etcd runs as the same user, in the sandbox of a unit file that belongs to root.
        if (unit === "{ETCD_UNIT}" || unit === "{ETCD_COPY_UNIT}")
            return ["start", "stop", "restart", "reload"].indexOf(verb) >= 0;
        // One-shot units of root enable and disable a service. Their instance is the name of this service.
        var change = /^{AGENT_UNIT}-(?:enable|disable)@(.+\\.service)$/.exec(unit);
        if (change)
            return verb === "start" && supervised(change[1]);
        var verbs = ["start", "stop", "restart", "try-restart", "reload", "reset-failed"];
        return verbs.indexOf(verb) >= 0 && supervised(unit);
    }}

    polkit.addRule(function (action, subject) {{
        if (subject.user !== "{AGENT_USER}" || action.id.indexOf("org.freedesktop.systemd1.") !== 0)
            return polkit.Result.NOT_HANDLED;
        // Never manage-unit-files: polkit gets no unit name with it, so it would give root's rights.
        if (action.id !== "org.freedesktop.systemd1.manage-units")
            return polkit.Result.NO;
        var unit = action.lookup("unit"), verb = action.lookup("verb"), message = action.lookup("polkit.message");
        // systemd after 252 also sets unit and verb for transient units, which could run any program as root.
        if (!unit || !verb || !message || /transient/.test(message))
            return polkit.Result.NO;
        return allowed(unit, verb) ? polkit.Result.YES : polkit.Result.NO;
    }});
}})();
"""


def _render_service_drop_in(
    config: Config, rule: str, store: Path, store_gid: int | None, primaries: Sequence[str], boot_target: Path | None
) -> str:
    if config.boot_directory and not boot_target:
        boot_target = _resolve_links(config.boot_directory)
    writable = dict.fromkeys(filter(None, [store, boot_target]))
    if not config.state.directory.is_relative_to(StateConfig().directory):
        writable[config.state.directory] = None
    lines = [f"# {_HEADER}", f"# polkit rule: {hashlib.sha256(rule.encode()).hexdigest()}"]
    lines += [f"{_ALLOWED}{' '.join(map(full_name, (*config.services.patterns, *primaries)))}", "[Service]"]
    if boot_target != config.boot_directory:
        lines.append(f"# {config.boot_directory} leads to {boot_target}/")
    # With the dash, the agent starts even if the path is missing, and reports it.
    lines += [f"ReadWritePaths={quote_word(f'-{path}')}" for path in writable]
    disks = map(find_data_disk, filter(None, [_resolve_links(store), boot_target]))
    for disk in dict.fromkeys(filter(None, disks)):
        lines += [_DATA_DISK, f"ReadWritePaths={quote_word(f'-{disk}')}"]
    if store_gid is not None:  # A name from Active Directory can have spaces and backslashes.
        lines.append(f"SupplementaryGroups={store_gid}")
    lines.append(f"LoadCredential=ssh_host_key:{escape_specifiers(config.auth.ssh_key)}")
    lines.append(f"LoadCredential=base.ini:{escape_specifiers(config.head.base_ini)}")
    return "\n".join(lines) + "\n"


def _resolve_links(path: Path) -> Path:
    """SELinux may forbid systemd to follow a link that is labelled as web content."""
    resolved = os.path.realpath(path)
    # The link may belong to another user, and a line break in its target would add a setting to the unit.
    return Path(resolved) if resolved.isprintable() else path


def _render_socket_drop_in(config: Config) -> str:
    addresses = config.api.listen
    lines = [f"# {_HEADER}", "[Socket]", "ListenStream="]
    # A port alone means all addresses of both families, and works without IPv6 in the kernel.
    is_dual_stack = not any(address.startswith("0.0.0.0:") for address in addresses)
    for address in addresses:
        host, _, port = address.rpartition(":")
        host, _, interface = host.partition("%")  # systemd wants the interface of [fe80::1%eth0] after the port.
        stream = f"{host}]:{port}%{interface[:-1]}" if interface else address
        lines.append(f"ListenStream={escape_specifiers(stream.removeprefix('[::]:') if is_dual_stack else stream)}")
    if not is_dual_stack:
        lines.append("BindIPv6Only=ipv6-only")
    lines.append(f"ListenStream={escape_specifiers(config.api.socket)}")
    if config.api.socket.parent.resolve() / config.api.socket.name != (default := Config().api.socket):
        # cw-headctl connects to the default path. systemd replaces an old socket there only with RemoveOnStop=.
        lines += [f"Symlinks={default}", "RemoveOnStop=yes"]
    return "\n".join(lines) + "\n"


def _render_etcd_drop_in(config: Config) -> str:
    """Return the drop-in of the agent's etcd. It has the paths of the program and its files, and the peer port."""
    directory, binary = config.state.directory, config.etcd.binary
    lines = [f"# {_HEADER}"]
    has_other_directory = directory != StateConfig().directory
    if has_other_directory:
        lines += [
            "[Unit]",
            "ConditionPathExists=",
            f"ConditionPathExists={escape_specifiers(directory / 'etcd.yaml')}",
        ]
    lines.append("[Service]")
    state, settings, data, new_member = (
        quote_word(str(directory / name)).replace("$", "$$")
        for name in ("", "etcd.yaml", "etcd.data/member/snap/db", "etcd.begins")
    )
    if has_other_directory:
        lines += ["ExecCondition=", f"ExecCondition=/usr/bin/test -e {data} -o -e {new_member}"]
        lines.append(f"ExecCondition=/usr/bin/env sh -c ${{VERSION_CHECK}} sh {state}")
    if has_other_directory and not directory.is_relative_to(StateConfig().directory):
        lines.append(f"ReadWritePaths={quote_word(f'-{directory}')}")
    if has_other_directory or binary != EtcdConfig().binary:
        lines += ["ExecStart=", f"ExecStart={quote_word(str(binary))} --config-file {settings}"]
    if config.etcd.peer_port != EtcdConfig().peer_port:
        own_connections = f"cgroup /system.slice/%n sport = :{config.etcd.peer_port}"
        lines += ["ExecReload=", f"ExecReload=+ss --kill --tcp --numeric --no-header {own_connections}"]
    return "\n".join(lines) + "\n"


def _render_etcd_copy_drop_in(config: Config) -> str:
    directory, binary = config.state.directory, config.etcd.binary
    lines = [f"# {_HEADER}", "[Service]"]
    if directory != StateConfig().directory:
        lines.append(f"WorkingDirectory={escape_specifiers(directory / 'memberships/scratch')}")
        lines.append(f"ReadWritePaths={quote_word(f'-{directory}')}")
    if binary != EtcdConfig().binary:
        lines += ["ExecStart=", f"ExecStart={quote_word(str(binary))} --config-file etcd.yaml"]
    return "\n".join(lines) + "\n"


def escape_specifiers(path: Path | str) -> str:
    """Escape a path for a unit file, in which % begins a specifier. systemd ignores a credential with two slashes."""
    return re.sub("^//", "/", str(path)).replace("%", "%%")


def quote_word(text: str) -> str:
    """Quote one word of a list (systemd.syntax(7))."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"' if re.search(r"[\s\"'\\]", text) else escaped
