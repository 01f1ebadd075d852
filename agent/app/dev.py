"""`clusterware-head-agent --dev`: the real agent in the foreground, as any user, with everything in one directory."""

import contextlib
import os
import shlex
import shutil
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from agent.app import dev_directory
from agent.app.dev_advice import adapt_command
from agent.app.signals import Signals, catch_signals
from agent.base.errors import AgentError
from agent.base.host.distribution import local_bindings_command
from agent.base.host.installation import PACKAGE
from agent.base.text.advice import Message, Text
from agent.config import Config, ConfigError, LiveConfig
from agent.config.mode import DEV_ADDRESS, DEV_CONFIG, DEV_LOG, DEV_MARKER, Mode, SystemdAccess
from agent.log.sanitize import print_sanitized
from agent.systemd.bus import IMPORT_ERROR
from agent.systemd.dev_managers import NO_SYSTEMD, READ_ONLY, SIMULATION_HINT
from agent.systemd.unit_tracker import SYSTEM_BUS
from agent.tls.key_files import CLIENT_CA_FILE
from agent.web.access.dev_refusals import curl_on_socket

_INHERITED_VARIABLES = ("CREDENTIALS_DIRECTORY", "LISTEN_FDS")
"""With these, the agent would use the base.ini, the SSH key or the sockets of a unit that has started it."""
_SERVICES: dict[SystemdAccess, Text] = {
    SystemdAccess.USER: "those of your own systemd (systemctl --user)",
    SystemdAccess.READ_ONLY: "those of the system, read-only: you have no systemd of your own on D-Bus",
    SystemdAccess.NONE: Message(t"none: {NO_SYSTEMD}; {SIMULATION_HINT}"),
}

RunDaemon = Callable[[Path, LiveConfig, Signals, Callable[[], None]], int]


def run_dev(given: Path | None, run_daemon: RunDaemon, make_mode: Callable[[Path], Mode] | None = None) -> int:
    """Run the agent in that directory, or in a temporary one, until a signal stops it. Returns the exit status.

    `make_mode` returns the mode for the directory. The default uses the systemd that `find_systemd` finds.
    """
    for name in _INHERITED_VARIABLES:
        os.environ.pop(name, None)
    try:
        with (
            catch_signals() as signals,
            dev_directory.open_directory(given) as directory,
            dev_directory.reserve_ports(directory) as ports,
        ):
            mode = make_mode(directory) if make_mode else dev_mode(directory, *find_systemd())
            (directory / DEV_MARKER).write_text(f"{mode.systemd}\n")
            (directory / DEV_LOG).write_text("")
            while not signals.must_exit():
                live = LiveConfig(dev_directory.configure(directory, ports), mode)
                text = format_introduction(live.config, mode, is_temporary=given is None)
                status = run_daemon(directory / DEV_CONFIG, live, signals, partial(_show, text))
                if status != os.EX_TEMPFAIL:  # After that status, systemd starts an installed agent again.
                    return status
    except (AgentError, ConfigError, OSError) as err:
        print_sanitized(f"clusterware-head-agent: {err}")
        return os.EX_CONFIG if isinstance(err, ConfigError) else 1
    return 0


def dev_mode(directory: Path, systemd: SystemdAccess, bus_address: str | None) -> Mode:
    """Return how an agent with --dev differs from an installed one. `dev_directory` has the keys that differ."""
    has_services = systemd is not SystemdAccess.NONE and IMPORT_ERROR is None
    is_read_only = systemd is SystemdAccess.READ_ONLY
    return Mode(
        owner=os.geteuid(),
        systemd=systemd,
        bus_address=bus_address,
        no_restart_reason=READ_ONLY if is_read_only else "",
        trusts_every_filesystem=True,
        own_store=directory / dev_directory.STORE,
        etc=directory / dev_directory.ETC,
        absent_parts=frozenset(
            ("static files", *(() if has_services else ("systemd",)), *(("services",) if is_read_only else ()))
        ),
        notes={"services": _describe_services(systemd)},
        host_name=directory.name,
        addresses=(DEV_ADDRESS,),
        runs_etcd_as_child=True,
        adapt_command=partial(adapt_command, directory, systemd),
        advises_socket=True,
        log_file=directory / DEV_LOG,
    )


def find_systemd() -> tuple[SystemdAccess, str | None]:
    """Return the systemd to use, and the address of its bus if that is not the system bus."""
    uid = os.geteuid()
    for runtime in filter(None, (os.environ.get("XDG_RUNTIME_DIR"), f"/run/user/{uid}")):
        bus, private = Path(runtime, "bus"), Path(runtime, "systemd/private")
        with contextlib.suppress(OSError):
            if bus.stat().st_uid == uid and private.is_socket():  # After `su`, the variable is another user's.
                return SystemdAccess.USER, "unix:path=" + "".join(f"%{byte:02x}" for byte in bytes(bus))
    is_booted = os.path.isdir("/run/systemd/system") and os.path.exists(SYSTEM_BUS.removeprefix("unix:path="))
    return SystemdAccess.READ_ONLY if is_booted else SystemdAccess.NONE, None


def format_introduction(config: Config, mode: Mode, *, is_temporary: bool) -> str:
    """Return what this agent has, and commands to try."""
    sample = shlex.quote(str(config.files.root / "old.iso"))
    commands = [
        *_path_command(),
        f"export CW_HEADCTL_SOCKET={shlex.quote(str(config.api.socket))}",
        "cw-headctl status",
        *(() if "systemd" in mode.absent_parts else ("cw-headctl services",)),
        f"echo example > {sample} && sleep {config.files.min_age + 1:g}",
        "cw-headctl files unused",
        "cw-headctl files rm --yes --force old.iso",
        "cw-headctl files restore old.iso",
        "cw-headctl database backup",
    ]
    end = "removes the directory" if is_temporary else "keeps the directory"
    return "\n".join(
        [
            "The agent runs.",
            f"directory  {config.api.socket.parent}",
            f"API        {config.api.url}",
            f"services   {mode.notes['services']}",
            "",
            "Try these commands in another terminal:",
            *(f"  {command}" for command in commands),
            *(_format_requests(config, mode) if shutil.which("curl") else []),
            "",
            f"Ctrl-C stops the agent, and {end}.",
        ]
    )


def _format_requests(config: Config, mode: Mode) -> list[str]:
    """Return the lines that show each way to call the API."""
    paths = ["/head/files/unused"]
    if "systemd" not in mode.absent_parts:
        paths.append("/head/services")
    on_socket = [curl_on_socket(config.api.socket, path, "-w", r"\n") for path in paths]
    token = "cw-headctl token --lifespan 1h --permissions HeadsRead"
    curl = f"curl -sw '\\n' --cacert {shlex.quote(str(_ca_path(config)))}"
    return [
        "",
        "The API on the Unix socket needs no credentials:",
        *(f"  {command}" for command in on_socket),
        "",
        "Over TLS, only another head may ask for files and services. Public routes and tokens work there:",
        f"  {curl} {config.api.url}/api/v1/head/peerurl",
        f'  {curl} -H "Authorization: Bearer $({token})" {config.api.url}/api/v1/heads/down',
    ]


def _describe_services(systemd: SystemdAccess) -> Text:
    if IMPORT_ERROR and systemd is not SystemdAccess.NONE:
        return Message(t"none: they need PyGObject. Run: {local_bindings_command()}")
    return _SERVICES[systemd]


def _ca_path(config: Config) -> Path:
    return config.state.directory / CLIENT_CA_FILE


def _path_command() -> list[str]:
    """Return the command after which a shell finds the cw-headctl of this installation, if it does not yet."""
    beside = Path(sys.argv[0]).absolute().with_name("cw-headctl")
    found = shutil.which("cw-headctl")
    if not beside.exists() and not found:  # `python -m agent` in a checkout.
        program = shlex.join(["env", f"PYTHONPATH={PACKAGE.parent}", sys.executable, "-P", "-m", "agent.ctl"])
        return [f"alias cw-headctl={shlex.quote(program)}"]
    if not beside.exists() or (found and beside.samefile(found)):
        return []
    return [f'export PATH={shlex.quote(str(beside.parent))}:"$PATH"']


def _show(text: str) -> None:
    with contextlib.suppress(OSError):  # As after `| head`. A buffer would fail again at the exit.
        os.write(1, os.fsencode(f"\n{text}\n\n"))
