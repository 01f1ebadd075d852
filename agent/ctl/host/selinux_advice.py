"""What to do if SELinux may have kept systemd from a file of the agent's units."""

import glob
from collections.abc import Mapping
from pathlib import Path

from agent.base.host.installation import DATA, IS_PIP, PACKAGE
from agent.base.host.names import AGENT_UNIT
from agent.base.host.selinux import WRONG_TYPES
from agent.base.text.advice import Command, Message, command

_MODULE = "clusterware_head_agent"
_COMPILED = Path(f"/usr/share/selinux/packages/{_MODULE}.pp")
"""Only the rpm has it."""
_PACKAGE_PRIORITY = "200"
"""As in the rpm's scripts, so that its upgrade replaces the module and its removal finds it."""
_MODULE_TYPES = frozenset(
    {"sshd_key_t", "httpd_sys_content_t", "httpd_sys_ra_content_t", "httpd_sys_rw_content_t", "httpd_sys_script_exec_t"}
)
"""The types that the module lets systemd read."""


def is_module_installed() -> bool:
    """Return whether the policy is known to have the agent's module. Only root can see that."""
    return bool(glob.glob(f"/var/lib/selinux/*/active/modules/[0-9]*/{_MODULE}"))


def advise_on_labels(files: Mapping[Path, str | None], *, needs_module: bool) -> list[Message]:
    """Return the next steps for files with these types. A label that the platform may have chosen stays."""
    denials = command("ausearch", "-m", "avc", "-ts", "recent", root=True)
    steps = [Message(t"SELinux is enforcing. To see whether it has denied systemd access, run `{denials}`")]
    if wrong := [path for path, file_type in files.items() if file_type in WRONG_TYPES]:
        restore = command("restorecon", "-v", *wrong, root=True)
        steps.append(Message(t"A file that was moved keeps its old label. To reset it, run `{restore}`"))
    if needs_module and not _MODULE_TYPES.isdisjoint(files.values()):
        steps.append(_advise_on_module())
    return [*steps, Message(t"If a denial remains, allow that access in a local policy module")]


def _advise_on_module() -> Message:
    if _COMPILED.exists():
        load = command("semodule", "-X", _PACKAGE_PRIORITY, "-i", _COMPILED, root=True)
        return Message(t"Load the agent's policy module: `{load}`")
    return Message(t"Install the package checkpolicy, and load the agent's policy module: `{_build_command()}`")


def _build_command() -> Command:
    directory = DATA if IS_PIP else PACKAGE.parents[2] / "share" / AGENT_UNIT
    output = f"/var/lib/selinux/{_MODULE}.cil"  # semodule is confined, and may not load a file from /run or /etc.
    build = command("checkmodule", "-M", "-m", "-C", "-o", output, directory / f"{_MODULE}.te", root=True)
    return build.then(command("semodule", "-i", output))
