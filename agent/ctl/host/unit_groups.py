"""The groups that systemd looks up for the agent's units, and that a site may keep in a directory service.

The socket needs the operators' group before a directory runs, so that group must be in /etc/group. With the
directory's number, it keeps the directory's members. The store's group is never added there: that would change what
other programs see.
"""

import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import replace

from agent.base.host.names import SERVICE_UNIT, SOCKET_UNIT
from agent.base.text.advice import Command, Message, command, ctl, systemctl
from agent.config import lookups
from agent.config.system_files import ADMIN_GROUP, read_store_group_id
from agent.ctl.display.errors import CliError
from agent.ctl.host import start_steps
from agent.doctor.finding import THIS_HEAD, Finding, reword, warning

_CHECK = "groups"
_NOT_LOCAL = "admin-group-not-local"
_UNNAMED = "store-group-unnamed"
_RESTART = systemctl("restart", SOCKET_UNIT, SERVICE_UNIT)


def make_admin_group_local() -> list[str]:
    """Add the operators' group to /etc/group, if only the directory has it. Raises CliError.

    If another local group has its number, it gets a free one: the members of that group must not become operators.
    """
    if ADMIN_GROUP in lookups.read_local_groups():
        return []
    try:
        gid = lookups.find_directory_group_id(ADMIN_GROUP)
    except lookups.LookupTimeout as err:
        raise CliError(err.message) from None
    if gid is None:
        return []
    add = _add_admin_group(gid)
    done = subprocess.run(add.words, capture_output=True, text=True, errors="replace", check=False)
    added = lookups.read_local_groups().get(ADMIN_GROUP)
    if added is None:
        raise CliError(Message(t"cannot add the group ({' '.join(done.stderr.split())}) with `{add}`"))
    return [f"Added the group {ADMIN_GROUP} to /etc/group, with the number {added}"]


def check_groups(*, with_admin_group: bool = True) -> list[Finding]:
    """Return what is wrong with the groups. There is no finding for those that are right."""
    findings = []
    try:
        if (gid := read_store_group_id()) is not None and lookups.find_group_name(gid) is None:
            findings.append(_unnamed_store_group(gid))
        if with_admin_group:
            findings += check_admin_group(lookups.read_local_groups(), lookups.find_directory_group_id(ADMIN_GROUP))
    except lookups.LookupTimeout as err:
        todo = "repair the directory service, such as sssd or nslcd and its server. Until then, a start may hang"
        findings.append(warning(_CHECK, THIS_HEAD, err.message, todo, cause="lookup-hangs"))
    return findings


def describe_problems(*, with_admin_group: bool = True) -> list[Message]:
    """Return a line for each finding of `check_groups`."""
    findings = check_groups(with_admin_group=with_admin_group)
    return [Message(t"{finding.description}: {finding.advice}") for finding in findings]


def check_admin_group(local: Mapping[str, int], in_directory: int | None) -> list[Finding]:
    """Compare the operators' group in `local`, the groups of /etc/group, with its number in the directory."""
    own = local.get(ADMIN_GROUP)
    if own is None:
        detail = f"the group {ADMIN_GROUP} is not in /etc/group, where the socket needs it at a boot"
        if in_directory is None:
            make_group = command("systemd-sysusers", root=True).then(_RESTART)
            todo = Message(
                t"the look-up finds no such group. If it is in a directory service, start that, and run "
                t"`{ctl('setup', root=True)}`. Otherwise run `{make_group}`"
            )
            return [warning(_CHECK, ADMIN_GROUP, detail, todo, cause=_NOT_LOCAL)]
        fix = _add_admin_group(in_directory).then(_RESTART)
        return [warning(_CHECK, ADMIN_GROUP, detail, Message(t"`{fix}`"), cause=_NOT_LOCAL, command=fix)]
    if in_directory in (None, own):
        return []
    detail = (
        f"the group {ADMIN_GROUP} has the number {own} in /etc/group and {in_directory} in the directory service, "
        "so its members there are not operators"
    )
    if holder := next((name for name, gid in local.items() if gid == in_directory), None):
        todo = Message(
            t"the local group {holder} has {in_directory} too. Give the directory's group a number that no machine "
            t"uses, then run `{ctl('doctor')}`"
        )
        return [warning(_CHECK, ADMIN_GROUP, detail, todo, cause="admin-group-differs")]
    fix = _renumber_admin_group(in_directory).then(_RESTART)
    return [warning(_CHECK, ADMIN_GROUP, detail, Message(t"`{fix}`"), cause="admin-group-differs", command=fix)]


def explain_failed_start(
    of_agent: Finding, units: Mapping[str, Mapping[str, str]], of_groups: Sequence[Finding]
) -> list[Finding]:
    """Return the findings. If a group has kept the agent from starting, its finding becomes part of the agent's."""
    service = units.get(SERVICE_UNIT, {})
    socket = units.get(SOCKET_UNIT, {})
    if service.get("ActiveState") != "active" and socket.get("Result") == "exit-code":  # Of systemd's chown.
        cause = _NOT_LOCAL
        failure = "its socket has failed"
    elif start_steps.find_failed_step(service) is start_steps.GROUP:
        cause = _UNNAMED
        failure = "systemd could not start it: step GROUP failed"
    else:
        return [of_agent, *of_groups]
    others = [finding for finding in of_groups if finding.cause != cause]
    for finding in of_groups:
        if finding.cause == cause:
            detail = Message(t"{failure}: {finding.description}")
            of_agent = reword(replace(of_agent, command=finding.command), detail=detail, todo=finding.advice)
    return [of_agent, *others]


def advise_on_unnamed_group(gid: int) -> Message:
    """Return both cures for a store's group without a name. A directory that is down looks like a deleted group."""
    add = command("groupadd", "--gid", str(gid), "clusterware-store", root=True)
    return Message(t"If it comes from a directory service, start that. If it was deleted, run: {add}")


def _unnamed_store_group(gid: int) -> Finding:
    detail = f"the look-up of the file store's group {gid} finds no name, and the agent cannot start without one"
    return warning(_CHECK, "file store", detail, advise_on_unnamed_group(gid), cause=_UNNAMED)


def _add_admin_group(gid: int) -> Command:
    """With --root, systemd-sysusers does not ask the directory. groupadd does, and would refuse the name."""
    return command("systemd-sysusers", "--root=/", "--inline", f"g {ADMIN_GROUP} {gid}", root=True)


def _renumber_admin_group(gid: int) -> Command:
    """With --prefix, groupmod finds the group in /etc/group, even if nsswitch.conf names the directory first.

    It ignores the prefix `/`. Unlike `/.`, `//` keeps the paths for which SELinux has labels. It still takes the
    directory's own entry for another group with that number.
    """
    return command("groupmod", "--prefix", "//", "--non-unique", "--gid", str(gid), ADMIN_GROUP, root=True)
