"""The CA of the first release. All heads of a cluster had its key, in `ca.pem`."""

from datetime import datetime, timedelta
from pathlib import Path

from agent.base.disks import file_presence
from agent.base.disks.durable_files import write_atomically
from agent.base.text.advice import Message, ctl
from agent.compat import old_files
from agent.doctor.finding import THIS_HEAD, Finding, warning
from agent.tls.ca_certificates import parse_cas
from agent.tls.cluster_members import ClusterMembers
from agent.tls.compat import is_shared_ca
from agent.tls.key_files import CA_FILE, CA_KEY_FILE, CLIENT_CA_FILE, read_key_file

_EXPIRY_WARNING = timedelta(days=180)


def has_old_ca_file(state: Path) -> bool:
    """Return whether `ca.pem` has a key. Raises OSError. Blocks."""
    try:
        return b"PRIVATE KEY" in (state / CA_FILE).read_bytes()
    except FileNotFoundError:
        return False
    except OSError:
        if (state / CA_KEY_FILE).exists():  # A later release has run here. The doctor reports the unreadable file.
            return False
        raise


def import_ca(state: Path) -> None:
    """Make the CA in `ca.pem` this head's CA. Raises OSError, and Unavailable if it is damaged. Blocks.

    Later versions never write a key there. So if `ca.key` has another CA, the operator has brought back the old one.
    """
    if not has_old_ca_file(state) or (ca := read_key_file(state / CA_FILE)) is None:
        return
    key_file = state / CA_KEY_FILE
    if file_presence.exists(key_file) and key_file.read_bytes() != ca.pem():
        old_files.put_away(state, key_file)
    (state / CLIENT_CA_FILE).unlink(missing_ok=True)  # Without it, both files are written again, and without a key.
    write_atomically(key_file, ca.pem())


def check_shared_ca(ca_pem: str, members: ClusterMembers, now: datetime) -> list[Finding]:
    """Report this head's CA if other heads have its key, or if it expires soon."""
    if not is_shared_ca(ca_pem):
        return []
    todo = Message(t"when all heads are upgraded, run on each, one after the other: {ctl('ca', 'rotate', root=True)}")
    expires = parse_cas(ca_pem)[0].not_valid_after_utc
    if any(uid != members.self_uid and head.version for uid, head in members.heads.items()):
        detail = "its CA is the shared one of an earlier version, so an evicted head can still reach the database"
        item = "key"
    elif expires - now < _EXPIRY_WARNING:
        detail = f"its CA, which an earlier version made, is valid only until {expires:%Y-%m-%d}"
        item = "expiry"
    else:
        return []
    return [warning("CA", THIS_HEAD, detail, todo, cause="shared-ca", items=[item])]
