"""The system files of an installation by pip: what the deb has below /usr, for the paths of this installation.

They are below /usr/local, so that `systemctl mask` and `systemctl edit` work as for a package.
"""

import hashlib
import re
import shlex
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

lazy from argcomplete.shell_integration import shellcode  # `doctor` must work without the libraries.

from agent.base.disks.listing import list_entries
from agent.base.host.installation import PACKAGED_DOCUMENTS
from agent.config.system_files import AGENT_UNIT, SERVICE_UNIT, escape_specifiers, quote_word

PREFIX = Path("/usr/local")
UNITS = PREFIX / "lib/systemd/system"
CATALOGS = PREFIX / "lib/systemd/catalog"
SYSUSERS = PREFIX / f"lib/sysusers.d/{AGENT_UNIT}.conf"
SYSCTL = PREFIX / f"lib/sysctl.d/10-{AGENT_UNIT}.conf"
COMPLETION = PREFIX / "share/bash-completion/completions/cw-headctl"
PROGRAMS = {PREFIX / "bin/cw-headctl": "agent.ctl", PREFIX / f"sbin/{AGENT_UNIT}": "agent"}
"""The commands that messages name, each with its module."""

_MARK = "# Written by `cw-headctl setup` for an installation by pip. It overwrites changes.\n"
"""Later versions recognize the files by this line."""
_DEBIAN_VERSION = Path("/etc/debian_version")
_SHEBANG = "#!/bin/sh\n"
_PACKAGED_DAEMON = f"/usr/libexec/{AGENT_UNIT}/{AGENT_UNIT}"


def render(python: Path, package: Path) -> dict[Path, str]:
    """Return the text of each file, for the agent in the directory `package`."""
    data = package / "data"
    files = {
        SYSUSERS: _read(data / f"{AGENT_UNIT}.sysusers"),
        SYSCTL: _read(data / f"{AGENT_UNIT}.sysctl"),
        COMPLETION: shellcode(["cw-headctl"]),
    }
    manual = (data / "docs/reference/messages.md").as_uri()
    for source in sorted((data / "systemd").iterdir()):
        if source.suffix == ".catalog":
            text = _read(source).replace(str(PACKAGED_DOCUMENTS), str(data / "docs"))
            files[CATALOGS / source.name] = _replace_manual_pages(text, manual)
        elif source.suffix in (".service", ".socket"):
            files[UNITS / source.name] = _replace_manual_pages(_read(source), escape_specifiers(manual))
    files[UNITS / SERVICE_UNIT] = _adapt_service(files[UNITS / SERVICE_UNIT], python, package)
    files = {path: _MARK + text for path, text in files.items()}
    for path, module in PROGRAMS.items():
        files[path] = f'{_SHEBANG}{_MARK}exec {shlex.quote(str(python))} -I -m {module} "$@"\n'
    return files


def read_written() -> dict[Path, str]:
    """Return the files that `setup` of any installation by pip has written, with their texts. Raises OSError."""
    written = {}
    named = [path for directory in (UNITS, CATALOGS) for path in list_entries(directory, f"{AGENT_UNIT}*")]
    for path in (*named, SYSUSERS, SYSCTL, COMPLETION, *PROGRAMS):
        with suppress(OSError, UnicodeDecodeError):
            if not path.is_symlink() and (text := _read(path)).removeprefix(_SHEBANG).startswith(_MARK):
                written[path] = text
    return written


def find_packaged_unit() -> Path | None:
    """Return the agent's unit file if the deb, the rpm or `make install` has installed one."""
    units = [Path(directory, SERVICE_UNIT) for directory in ("/usr/lib/systemd/system", "/lib/systemd/system", UNITS)]
    return next((unit for unit in units if unit.exists() and unit not in read_written()), None)


def _adapt_service(text: str, python: Path, package: Path) -> str:
    """Let the unit run this installation. The text changes with the code, so that `setup` knows when to restart."""
    # The colon turns off variables in the command. Python finds its environment by its first argument.
    program = str(python)
    if "$" in program:
        program = f":{program}"
    start = f"{quote_word(program)} -I -m agent"
    unit = (
        f"[Unit]\n# Code: {_digest(package)}\n"
        "# Without this, systemd would try every second to start an installation that was removed.\n"
        f"AssertPathExists={escape_specifiers(package / '__main__.py')}\n"
    )
    if _DEBIAN_VERSION.exists():  # The unit says why.
        text = text.replace("After=sshd.service\n", "")
    text = text.replace(_PACKAGED_DAEMON, start).replace("[Unit]\n", unit, 1)
    return text.replace("[Service]\n", f"[Service]\nSyslogIdentifier={AGENT_UNIT}\n", 1)


def _digest(package: Path) -> str:
    """Return a digest of the modules, and of whether PyGObject is there. Commits of a git URL share a version."""
    digest = hashlib.sha256(bytes([find_spec("gi") is not None]))
    for path in sorted(package.rglob("*.py")):
        digest.update(path.read_bytes())
    return digest.hexdigest()


def _replace_manual_pages(text: str, url: str) -> str:
    """pip installs no manual pages."""
    return re.sub(rf"man:(?:{AGENT_UNIT}|cw-headctl|head-agent\.ini)\(\d\)", lambda _: url, text)


def _read(path: Path) -> str:
    return path.read_text("utf-8")
