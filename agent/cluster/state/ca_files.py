"""The files of a rotation of this head's CA.

`ca-next.key` has the new CA until it replaces `ca.key`. `ca-former.pem` then has the old certificate until this head's
record no longer names it. All methods block, and raise Unavailable.
"""

import contextlib
from pathlib import Path

from agent.base.disks.durable_files import fsync_path, write_atomically
from agent.base.errors import Unavailable
from agent.tls.certificate_authority import make_ca
from agent.tls.key_files import CA_KEY_FILE, read_key_file


class CaFiles:
    """The next and the former CA, as certificates in PEM."""

    def __init__(self, state: Path, uid: str) -> None:
        self._uid = uid
        self._current, self._next, self._former = state / CA_KEY_FILE, state / "ca-next.key", state / "ca-former.pem"

    def read_next(self) -> str | None:
        """Return the next CA, if there is one."""
        ca = read_key_file(self._next)
        return ca.certificate_pem if ca else None

    def make_next(self) -> str:
        """Return the next CA. That of an earlier attempt is used again, because the record may have it."""
        if (found := self.read_next()) is not None:
            return found
        ca = make_ca(self._uid)
        write_atomically(self._next, ca.pem())
        return ca.certificate_pem

    def read_former(self) -> str | None:
        """Return the former CA, if a rotation has not ended."""
        try:
            return self._former.read_text("ascii", "replace")
        except FileNotFoundError:
            return None
        except OSError as err:
            raise Unavailable(f"cannot read {self._former}: {err.strerror}") from err

    def switch(self, former: str) -> None:
        """Use the next CA from the next start of the agent on. The key of the former one is gone then."""
        write_atomically(self._former, former.encode())
        try:
            self._next.replace(self._current)
        except OSError as err:
            raise Unavailable(f"cannot write {self._current}: {err.strerror}") from err
        # The key is replaced, so the agent must restart. If a power failure undoes the rename, it switches again.
        with contextlib.suppress(OSError):
            fsync_path(self._current.parent)

    def forget_former(self) -> None:
        """End the rotation. If this fails, the caller's next attempt does it."""
        with contextlib.suppress(OSError):
            self._former.unlink()
