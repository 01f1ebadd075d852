"""Findings about the agent itself: dependencies, loops, log lines, configuration, and the SSH key."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from agent.base.installation import DOCUMENTS
from agent.base.loops import Loop
from agent.config.system_files import AGENT_UNIT, ETCD_UNIT, SERVICE_UNIT, restart_command
from agent.doctor.finding import THIS_HEAD, Finding, failed, ok, warning

_NEXT_STEPS = {
    "systemd": "see `systemctl status dbus`; the agent connects again by itself",
    "database": "run `cw-headctl database check`; if the disk is full, free space; if the database is damaged, "
    "restore a backup",
    "database member": f"see `journalctl -u {ETCD_UNIT}`",
    "files": "run `cw-headctl config check` there: it says what the directory of the file store needs",
    "cluster": "to rejoin, run `cw-headctl token --join` on another head; to continue alone, run `cw-headctl leave`",
}


def check_dependency(name: str, problem: str | None, todo: str | None = None) -> Finding:
    """Check one dependency of GET /readyz."""
    if problem is None:
        return ok(name, THIS_HEAD, "usable")
    todo = todo or _NEXT_STEPS.get(name, f"see `journalctl -u {AGENT_UNIT} -p warning`")
    if name == "database" and "quorum" in problem:
        todo = "start the other heads: `cw-headctl heads` shows which ones are down"
    return failed(name, THIS_HEAD, problem.removesuffix(f": {todo}"), todo)


def check_loops(all_loops: Sequence[Loop], now: float, reported: Collection[str | None] = ()) -> list[Finding]:
    """Find loops that are stuck or fail. `now` is monotonic. `reported` are failures that other findings report."""
    found = []
    for loop in all_loops:
        if loop.is_stuck(now):
            detail = f"the loop `{loop.name}` has not run for {now - loop.last_run:.0f} s"
            found.append(failed("loops", THIS_HEAD, detail, "systemd restarts the agent; report this as a bug"))
        elif loop.failure is not None and loop.failure not in reported:
            todo = f"fix this; the loop `{loop.name}` tries again by itself"
            found.append(warning("loops", THIS_HEAD, loop.failure, todo))
    return found or [ok("loops", THIS_HEAD, f"all {len(all_loops)} loops run")]


def check_lost_lines(lost: int) -> Finding:
    """Check whether journald has missed log lines since the agent started."""
    if not lost:
        return ok("journal", THIS_HEAD, "no line was lost")
    todo = "see `systemctl status systemd-journald`, and `journalctl --disk-usage`"
    return warning("journal", THIS_HEAD, f"{lost} lines were lost: the journal did not keep up", todo)


def check_configuration(changed: Sequence[str], later: Sequence[str], units: Collection[str]) -> Finding:
    """Check whether the agent uses the present configuration.

    `changed` are keys that need a reload, `later` keys that need a restart. `units` are the units whose drop-ins have
    changed since they were started.
    """
    if later or units:
        detail = f"the agent does not use {', '.join(later)} yet" if later else "the settings of its units have changed"
        todo = f"`{restart_command([*units, SERVICE_UNIT])}`"
        return warning("configuration", THIS_HEAD, f"restart needed: {detail}", todo)
    if changed:
        detail = f"reload needed: the agent does not use {', '.join(changed)} yet"
        return warning("configuration", THIS_HEAD, detail, f"`systemctl reload {SERVICE_UNIT}`")
    return ok("configuration", THIS_HEAD, "the agent uses the present configuration")


def check_static_files(differing: Sequence[str]) -> Finding:
    """Check root's files that depend on the configuration. `differing` are the names of those that do not match it."""
    if not differing:
        return ok("static files", THIS_HEAD, "the polkit rule and the drop-ins match the configuration")
    todo = "run `cw-headctl config apply` there as root, and the command that it prints"
    return warning("static files", THIS_HEAD, f"do not match the configuration: {', '.join(differing)}", todo)


def check_signing_key(path: str, *, has_changed: bool) -> list[Finding]:
    """Check the SSH key that signs tokens. Returns a finding only if the next restart would use another key."""
    if not has_changed:
        return []
    detail = "the file has changed since the agent started. At the next restart, all tokens of this head become invalid"
    todo = (
        f"`systemctl restart {AGENT_UNIT}`, then make new tokens. To keep the old ones, see "
        f'"New SSH host keys" in {DOCUMENTS}/operations.md'
    )
    return [warning("SSH key", path, detail, todo)]
