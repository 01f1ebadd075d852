"""The virtual machine of `make test-vm`. It has no network device, and takes commands on a serial line."""

import base64
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

_KERNEL_ARGUMENTS = (
    "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet security=selinux enforcing=1 audit=1 audit_backlog_limit=8192 "
    "mitigations=off norandmaps"  # With fixed addresses, QEMU can reuse the code that it has translated.
)
_QEMU = (
    "qemu-system-x86_64 -nodefaults -nic none -display none -no-reboot -accel tcg -cpu Nehalem -m 2048 -snapshot "
    "-kernel vmlinuz -device virtio-rng-pci -drive file=disk,format=raw,if=none,id=disk "
    "-device nvme,drive=disk,serial=1 -serial file:console -serial chardev:control"
)


class Machine:
    """A root shell in the machine."""

    def __init__(self, line: TextIO) -> None:
        self._line = line

    def run(self, script: str, *, check: bool = True) -> str:
        """Return the output and the errors of a script. With `check`, each of its commands must succeed."""
        request = f"set -eo pipefail\n{script}" if check else script
        print(base64.b64encode(request.encode()).decode(), file=self._line, flush=True)
        status, encoded = self._line.readline().split()
        output = base64.b64decode(encoded).decode(errors="replace").strip()
        print(f"# {script}\n{output}")
        assert status == "0" or not check, f"{script}\nended with status {status}:\n{output}"
        return output


@contextmanager
def boot(directory: Path) -> Iterator[Machine]:
    """Boot the disk of tests/vm/build. Changes to it are discarded."""
    ours, theirs = socket.socketpair()
    command = [*_QEMU.split(), "-chardev", f"socket,id=control,fd={theirs.fileno()}", "-append", _KERNEL_ARGUMENTS]
    with theirs:
        qemu = subprocess.Popen(command, cwd=directory, pass_fds=[theirs.fileno()])
    try:
        with ours, ours.makefile("rw") as line:
            assert line.readline() == "ready\n", f"the machine has not booted: see {directory}/console"
            yield Machine(line)
    finally:
        qemu.kill()
        qemu.wait()
