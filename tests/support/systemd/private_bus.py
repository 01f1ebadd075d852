"""A private message bus: a real dbus-daemon on a socket in a directory."""

import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

_CONFIG = """\
<busconfig>
  <include>/usr/share/dbus-1/session.conf</include>
  <limit name="max_replies_per_connection">128</limit>
</busconfig>
"""


class PrivateBus:
    """A dbus-daemon that can be restarted at the same address. It has the limits of the system bus."""

    def __init__(self, directory: Path) -> None:
        self.address = f"unix:path={directory / 'bus'}"
        self._config = directory / "bus.conf"
        self._daemon: subprocess.Popen[str] | None = None

    def start(self, launcher: Sequence[str] = ()) -> None:
        """Start the daemon and wait until it listens. `launcher` is put before its command line."""
        self._config.write_text(_CONFIG)
        command = [
            *launcher,
            "dbus-daemon",
            f"--config-file={self._config}",
            "--nofork",
            "--nopidfile",
            "--print-address",
            f"--address={self.address}",
        ]
        self._daemon = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        assert self._daemon.stdout is not None
        assert self._daemon.stdout.readline().startswith("unix:")

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal to the daemon. After SIGSTOP it hangs, until SIGCONT."""
        assert self._daemon is not None
        self._daemon.send_signal(number)

    def stop(self) -> None:
        """Stop the daemon. This closes all connections."""
        assert self._daemon is not None
        assert self._daemon.stdout is not None
        self._daemon.terminate()
        self.send_signal(signal.SIGCONT)
        self._daemon.wait(10)
        self._daemon.stdout.close()
        self._daemon = None
