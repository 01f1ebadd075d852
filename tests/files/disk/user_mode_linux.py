"""Runs a script in its own kernel (package user-mode-linux), for features that this machine's kernel may not have."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]

_INIT = """#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /mnt
cd {root} && sh -exc '{script}' >{place}/output 2>&1
echo $? >{place}/status
poweroff -f
"""


def run_in_own_kernel(place: Path, disk: Path, script: str) -> None:
    """Run a shell script as root. It sees this machine's files, `disk` as /dev/ubda, and an empty /mnt."""
    init = place / "init"
    init.write_text(_INIT.format(root=ROOT, place=place, script=script.replace("PYTHON", sys.executable)))
    init.chmod(0o755)
    library = place / "whole_xstate.so"
    source = Path(__file__).with_name("whole_xstate.c")
    subprocess.run(["gcc", "-shared", "-fPIC", "-Wl,-z,now", "-o", library, source], check=True)
    command = [
        "linux.uml",
        "rootfstype=hostfs",
        "rootflags=/",
        "rw",
        f"ubd0={disk}",
        "mem=512M",
        f"init={init}",
        "con=null",
    ]
    environment = {**os.environ, "LD_PRELOAD": str(library)}
    kernel = subprocess.run(
        command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=400, check=False
    )
    status = place / "status"
    assert status.exists(), f"the kernel did not run the script: {kernel.stdout}"
    assert status.read_text().strip() == "0", (place / "output").read_text()
