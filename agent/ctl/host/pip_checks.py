"""Whether an installation by pip can be this machine's agent. Each problem is a reason with the next command."""

import json
import os
import shutil
import stat
import subprocess
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import reduce
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

from agent import __version__
from agent.base.host.installation import PACKAGE
from agent.base.host.versions import describe_unsupported
from agent.base.text.advice import Command, Message, Text, command
from agent.config.read_permission import sandbox_problem
from agent.config.system_files import AGENT_UNIT, AGENT_USER, program_problem
from agent.ctl.host import pip_files
from agent.ctl.host.pip_setup import find_python
from agent.ctl.host.storage_directories import is_root_controlled

_SUGGESTED_ENVIRONMENT = f"/opt/{AGENT_UNIT}-{sysconfig.get_python_version()}"
"""It has the version, because `venv` would damage an environment of another Python."""
_INSTALL_PYTHON = "Install a Python 3.15 that runs for all users, such as in /opt, and make the environment with that"
_SHARED_PREFIXES = (Path("/usr"), Path("/usr/local"), Path("/opt"))
_PRINT_PATHS = """
import agent.app.daemon, json, re, sys
mapped = re.findall(r" r-xp .* (/.*)", open("/proc/self/maps").read())
print(json.dumps([agent.__path__[0], sys.path, [*mapped, json.__file__]]))
"""
"""Prints the agent's directory, the search path, and files of the interpreter: its libraries, and one module."""


def find_problem() -> Text | None:
    """Return why `setup` must not install units for this installation."""
    return _package_problem() or _systemd_problem() or _location_problem() or _code_problem()


def _package_problem() -> Text | None:
    if (unit := pip_files.find_packaged_unit()) is None:
        return None
    prefix = pip_files.PREFIX if unit.is_relative_to(pip_files.PREFIX) else "/usr"
    setup = command(f"{prefix}/bin/cw-headctl", "setup", root=True)
    return Message(
        t"a package or `make install` has installed the agent too, with {unit}. Remove one of the two. To use the "
        t"other one, run: {setup}"
    )


def _systemd_problem() -> Text | None:
    if shutil.which("systemctl") is None:
        return Message(t"this machine has no systemd. To try the agent without it, run: {command(AGENT_UNIT, '--dev')}")
    if shutil.which("systemd-sysusers") is None:
        return "there is no systemd-sysusers, which makes the agent's user. Install the package that has it"
    return _version_problem("systemd", "systemctl") or _version_problem("polkit", "pkaction")


def _version_problem(name: str, program: str) -> Text | None:
    if shutil.which(program) is None:
        return None  # The doctor reports what is missing.
    said = subprocess.run([program, "--version"], capture_output=True, text=True, errors="replace", check=False).stdout
    return describe_unsupported(name, said)


def _location_problem() -> Text | None:
    places = (Path(sys.prefix), PACKAGE, *_follow_links(find_python()), Path(sys.base_prefix))
    problem = _first(map(sandbox_problem, places)) or program_problem(find_python())
    return problem and _with_reinstall_command(problem)


def _follow_links(path: Path) -> Iterator[Path]:
    """Yield a file that exists, and each further link on the way to its target."""
    yield path
    if path.is_symlink():
        yield from _follow_links(Path(os.path.normpath(path.parent.resolve() / path.readlink())))


def _code_problem() -> Text | None:
    """Check all code that the unit would load. Its Python gets no PYTHONPATH, LD_LIBRARY_PATH or user's packages."""
    words = [str(find_python()), "-I", "-B", "-c", _PRINT_PATHS]
    done = subprocess.run(words, capture_output=True, text=True, errors="replace", check=False, env={})
    if done.returncode:
        why = done.stderr.strip().rpartition("\n")[2]
        return _with_reinstall_command(f"{find_python()} alone cannot load the agent ({why})")
    package, *lists = json.loads(done.stdout.splitlines()[-1])
    search_path, interpreter = ([Path(path) for path in paths] for paths in lists)
    if Path(package).resolve() != PACKAGE.resolve():
        return _with_reinstall_command(f"{find_python()} alone loads {package}, not {PACKAGE}")
    if problem := _first(map(sandbox_problem, interpreter)):
        return Message(t"{problem}. {_INSTALL_PYTHON}")
    if problem := _first(map(sandbox_problem, search_path)):
        return _with_reinstall_command(problem)
    own = [find_python(), PACKAGE]
    if sys.prefix != sys.base_prefix:
        own += [Path(sys.prefix, "pyvenv.cfg"), find_python().parent]
        own += [path for path in search_path if path.is_relative_to(sys.prefix)]
    own += interpreter
    return (
        _first(map(change_problem, dict.fromkeys([*own, *search_path])))
        or _first(map(read_problem, own))
        or _execute_problem(find_python().resolve())
    )


def _execute_problem(python: Path) -> Text | None:
    if python.stat().st_mode & stat.S_IXOTH:
        return None
    return Message(t"the user {AGENT_USER} cannot execute {python}. Run: {_open_command(python, python)}")


def change_problem(top: Path) -> Text | None:
    """Return a problem if another user than root can change, create or replace a file or a tree."""
    for path in (*reversed(top.parents), *_walk(top)):
        if not path.exists():
            continue
        status = path.stat()
        if status.st_uid != 0 or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            todo = f"Install it where only root can write, such as {_SUGGESTED_ENVIRONMENT}"
            other: Text = ""
            if not status.st_mode & stat.S_ISVTX:  # A directory such as /tmp must stay open to all.
                other = Message(t". Or, if you trust what is there, run: {_restrict_command(path, top)}")
            return Message(t"other users can change {path}, and so the code that root and the agent run. {todo}{other}")
        if path.is_symlink() and not is_root_controlled(path):
            return f"other users can replace {path.resolve()}, the target of {path}. Replace the link by a copy"
    return None


def read_problem(top: Path) -> Text | None:
    """Return a problem if other users cannot read a file or a tree, as after an installation with umask 077."""
    for path in (*reversed(top.parents), *reversed(top.resolve().parents), *_walk(top)):
        needed = 0
        if path.is_relative_to(top):
            needed |= stat.S_IROTH
        if path.is_dir():
            needed |= stat.S_IXOTH
        if "__pycache__" not in path.parts and path.exists() and path.stat().st_mode & needed != needed:
            return Message(t"the user {AGENT_USER} cannot read {path}. Run: {_open_command(path, top)}")
    return None


def _restrict_command(path: Path, top: Path) -> Command:
    """Return the command after which only root can change `path`."""
    if tree := _tree_to_repair(path, top):
        return command("chown", "-R", "root:", tree, root=True).then(command("chmod", "-R", "go-w", tree))
    target = path.resolve()
    return command("chown", "root", target, root=True).then(command("chmod", "go-w", target))


def _open_command(path: Path, top: Path) -> Command:
    """Return the command after which all users can read `path`, or enter it if it is above the installation."""
    if tree := _tree_to_repair(path, top):
        return command("chmod", "-R", "go+rX", tree, root=True)
    return command("chmod", "go+x", path, root=True)


def _tree_to_repair(path: Path, top: Path) -> Path | None:
    """Return the tree of which `path` is a part. None for a directory above, which has other things too."""
    if sys.prefix != sys.base_prefix and path.resolve().is_relative_to(Path(sys.prefix).resolve()):
        return Path(sys.prefix)
    base = Path(sys.base_prefix).resolve()
    if base not in _SHARED_PREFIXES and path.resolve().is_relative_to(base):
        return base
    if path.is_relative_to(top):
        return top.resolve()
    return None


def _walk(top: Path) -> Iterator[Path]:
    """Yield a file, or a directory and everything in it. Links to directories are followed, each target once."""
    yield top
    seen = {os.path.realpath(top)}
    for directory, names, files in os.walk(top, followlinks=True):
        yield from (Path(directory, name) for name in (*names, *files))
        targets = {os.path.realpath(os.path.join(directory, name)): name for name in names}
        names[:] = [name for target, name in targets.items() if target not in seen]
        seen.update(targets)


def _with_reinstall_command(problem: Text) -> Message:
    python = Path(sys.base_prefix, "bin", f"python{sysconfig.get_python_version()}").resolve()
    if sandbox_problem(python):
        return Message(t"{problem}. {_INSTALL_PYTHON}")
    place = _SUGGESTED_ENVIRONMENT
    commands = [
        [str(python), "-m", "venv", "--system-site-packages", place],
        [f"{place}/bin/pip", "install", _requirement()],
        [f"{place}/bin/cw-headctl", "setup"],
    ]
    run = reduce(Command.then, (command(*words, root=True) for words in commands))
    return Message(t"{problem}. Install it for the whole machine, as root: {run}")


def _requirement() -> str:
    """Return what was given to `pip install` (packaging.python.org, "Recording the Direct URL Origin")."""
    name = f"{AGENT_UNIT}[systemd]" if find_spec("gi") else AGENT_UNIT
    try:
        origin = metadata.distribution(AGENT_UNIT).read_text("direct_url.json")
    except metadata.PackageNotFoundError:
        return f"{name} @ {PACKAGE.parent.as_uri()}"  # A checkout.
    with suppress(KeyError, TypeError, ValueError):
        found = json.loads(origin or "")
        vcs = found.get("vcs_info")
        if vcs:
            return f"{name} @ {vcs['vcs']}+{found['url']}@{vcs['commit_id']}"
        return f"{name} @ {found['url']}"
    return f"{name}=={__version__}"


def _first(problems: Iterable[Text | None]) -> Text | None:
    return next((problem for problem in problems if problem), None)
