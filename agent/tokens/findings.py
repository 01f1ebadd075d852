"""The finding about the SSH key that signs this head's tokens."""

from __future__ import annotations

import os
from functools import partial

from agent.base.advice import Message, systemctl
from agent.base.disks import Disks
from agent.base.errors import Unavailable
from agent.base.installation import DOCUMENTS
from agent.config import Config, LiveConfig
from agent.config.auto_file import SSH_KEY
from agent.config.system_files import AGENT_UNIT
from agent.doctor.configuration_findings import unusable_ssh_key
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Finding, warning
from agent.tokens.ssh_keys import has_ssh_key_changed


def token_checks(disks: Disks, live: LiveConfig) -> list[DoctorCheck]:
    """Return the doctor's check of the SSH key."""
    return [DoctorCheck("SSH key", partial(_examine_key, disks, live))]


async def _examine_key(disks: Disks, live: LiveConfig) -> DoctorCheckResult:
    return DoctorCheckResult(await disks.system.run(_check_key, live.config))


def _check_key(config: Config) -> list[Finding]:
    path = str(config.auth.ssh_key)
    try:
        has_changed = has_ssh_key_changed(config.auth, os.environ, config.cite(SSH_KEY))
    except Unavailable as err:
        return [unusable_ssh_key(path, err.message)]
    return check_signing_key(path, has_changed=has_changed)


def check_signing_key(path: str, *, has_changed: bool) -> list[Finding]:
    """Check the SSH key that signs tokens. Returns a finding only if the next restart would use another key."""
    if not has_changed:
        return []
    detail = "the file has changed since the agent started. At the next restart, all tokens of this head become invalid"
    todo = Message(
        '`{}`, then make new tokens. To keep the old ones, see "New SSH host keys" in {}',
        systemctl("restart", AGENT_UNIT),
        f"{DOCUMENTS}/reference/messages.md",
    )
    return [warning("SSH key", path, detail, todo, cause="ssh-key-changed")]
