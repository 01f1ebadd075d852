"""head-agent.auto.ini: the values that `cw-headctl setup` chooses by itself.

head-agent.ini belongs to the site, whose playbook may replace it at any time. Its keys win over these. Like base.ini,
this file describes the machine, so it also counts for a draft that `--config` names.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from agent.base.disks.durable_files import write_atomically
from agent.base.host.names import SERVICE_UNIT
from agent.config.editor import set_key

AUTO_PATH = Path("/etc/clusterware-head-agent/head-agent.auto.ini")
"""Only root may write it: systemd hands the agent whichever file `auth.ssh_key` names."""
AUTO_BACKUP = Path(f"/etc/systemd/system/{SERVICE_UNIT}.d/head-agent.auto.ini.bak")
"""Counts if a playbook deletes the file. It is not in the state directory, which the agent can write."""
IGNORE_BACKUP_MARK = ".ignore-auto-backup"
"""In the state directory: the backup is that of another head. The check for unknown state skips hidden files."""

HEAD_UID = "head.uid"
SSH_KEY = "auth.ssh_key"
CLIENT_PORT = "etcd.client_port"
AUTO_KEYS = (HEAD_UID, SSH_KEY, CLIENT_PORT)

AutoValues = Mapping[str, str]
"""Values as they are written, by one of AUTO_KEYS."""

_HEADER = "# Written by cw-headctl. To use another value, set the key in head-agent.ini, which wins.\n"


def mark_foreign_backup(state: Path) -> None:
    """Keep ignoring a backup that came with an image. Call it at a head's first start. Raises Unavailable. Blocks."""
    if os.path.lexists(AUTO_BACKUP) and not os.path.lexists(AUTO_PATH):
        write_atomically(state / IGNORE_BACKUP_MARK, b"")


def render_auto(values: AutoValues) -> str:
    """Return the text of the file. Raises FormError for a value that does not fit into a line."""
    text = _HEADER
    for key in AUTO_KEYS:
        if key in values:
            section, name = key.split(".")
            text = set_key(text, section, name, values[key])
    return text
