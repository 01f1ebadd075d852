"""Makes the daemons fail in a booted head, and records the journal: `make record-daemons`."""

import re
import sys
import time

from agent.services.journal.invocations import Entry, Invocation
from agent.services.journal.reader import parse_entry
from agent.services.journal.unassigned import add_unassigned, match_unassigned
from tests.services.daemons.faults import CRASH, DAEMONS, FUNCTIONS, HEALTHY, Daemon
from tests.services.daemons.recording import DIRECTORY, STARTS, format_failure
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT

_UPTIME = 6.0
"""Seconds for which a daemon runs before its crash."""
_INSTALL = """
printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
ip route flush exact 0/0
DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends install "$0"/*.deb
"""
_ONE_RUN = "[Unit]\nConditionCapability=\nStartLimitIntervalSec=0\n[Service]\nRestart=no\n"
_RESTORE = """
systemctl stop {unit} holder.socket holder.service; systemctl reset-failed
umount --quiet full; rm -rf {paths}; tar -C / -xf /root/saved.tar
"""


def _hide_machine(text: str) -> str:
    """Remove what daemons report about the kernel of the machine, and about their own build."""
    return re.sub(r"(?m)(Kernel version: |OS Version: +|[Rr]unning on Linux |built with ).*", r"\1...", text)


def _read_journal(head: Head, *options: str) -> list[Entry]:
    lines = head.run("journalctl", "--quiet", "--output=json", *options).stdout.splitlines()
    return [parse_entry(line.encode()) for line in lines]


def _record_fault(head: Head, daemon: Daemon, fault: str) -> str:
    head.run("sh", "-ec", FUNCTIONS + {**daemon.faults, **daemon.survived, HEALTHY: ":"}[fault])
    since = f"--since=@{time.time():.6f}"
    head.systemctl("start", daemon.unit, check=False)
    if fault == CRASH:
        time.sleep(_UPTIME)
        head.systemctl("kill", "--kill-whom=main", "--signal=SEGV", daemon.unit)
    if fault in daemon.faults:
        wait_for(lambda: head.show(daemon.unit, "ActiveState") == "failed", f"{daemon.unit} to fail: {fault}", 30)
    else:
        time.sleep(daemon.startup)
        assert head.show(daemon.unit, "ActiveState") == "active", head.journal(daemon.unit)
    head.run("journalctl", "--sync")
    entries = _read_journal(head, since, f"--unit={daemon.unit}")
    names = match_unassigned(daemon.unit, _read_journal(head, f"--unit={daemon.unit}"))
    entries = add_unassigned(entries, Invocation(entries), _read_journal(head, since, *names))
    shown = head.systemctl("show", "--property=Result,ExecMainCode,ExecMainStatus", daemon.unit)
    properties = dict(line.split("=") for line in shown.splitlines())
    return _hide_machine(format_failure(fault, properties, entries))


def _record_daemon(head: Head, daemon: Daemon) -> None:
    head.write(f"/etc/systemd/system/{daemon.unit}.service.d/once.conf", _ONE_RUN)
    head.run("sh", "-ec", f"{daemon.setup}\nsystemctl daemon-reload; tar -cf /root/saved.tar {daemon.paths}")
    for directory, faults in ((DIRECTORY, daemon.faults), (STARTS, (HEALTHY, *daemon.survived))):
        runs = []
        for fault in faults:
            runs.append(_record_fault(head, daemon, fault))
            head.run("sh", "-c", _RESTORE.format(unit=daemon.unit, paths=daemon.paths))
        if runs:
            (directory / f"{daemon.unit}.txt").write_text("\n".join(runs))
    print(f"{daemon.unit}: {len(daemon.faults)} failures", flush=True)


def _install_daemons(heads: Heads) -> Head:
    """Boot a head, and install the packages in it. No daemon is started."""
    packages = (CHECKOUT / "build/daemons").resolve()
    head = heads.boot(shared=[packages])
    head.run("sh", "-ec", _INSTALL, str(packages), timeout=600)
    return head


def main(units: list[str]) -> None:
    """Record some daemons, or all."""
    with Heads(installed=False) as heads:
        head = _install_daemons(heads)
        for daemon in DAEMONS:
            if daemon.unit in units or not units:
                _record_daemon(head, daemon)


if __name__ == "__main__":
    main(sys.argv[1:])
