"""The findings about tokens, and about the SSH key that signs them."""

import os
from collections.abc import Callable
from functools import partial

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.host.installation import DOCUMENTS
from agent.base.text.advice import Message, systemctl
from agent.config import Config, LiveConfig
from agent.config.auto_file import SSH_KEY
from agent.config.system_files import AGENT_UNIT
from agent.doctor.configuration_findings import unusable_ssh_key
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Finding, warning
from agent.tls.cluster_members import ClusterMembers
from agent.tokens.expiry import ExpiryWatch
from agent.tokens.ssh_keys import has_ssh_key_changed


def token_checks(
    disks: Disks, live: LiveConfig, expiry: ExpiryWatch, members: Callable[[], ClusterMembers], clock: Clock
) -> list[DoctorCheck]:
    """Return the doctor's checks of the SSH key and of the tokens in use."""
    return [
        DoctorCheck("SSH key", partial(_examine_key, disks, live)),
        DoctorCheck("token", partial(_examine_expiry, expiry, members, clock)),
    ]


async def _examine_expiry(
    expiry: ExpiryWatch, members: Callable[[], ClusterMembers], clock: Clock
) -> DoctorCheckResult:
    try:
        return DoctorCheckResult(expiry.check(members(), clock.now()))
    except Unavailable:  # No token is accepted then, and the database has its own finding.
        return DoctorCheckResult([], is_complete=False)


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
    manual = f"{DOCUMENTS}/reference/messages.md"
    todo = Message(
        t'`{systemctl("restart", AGENT_UNIT)}`, then make new tokens. To keep the old ones, see "New SSH host '
        t'keys" in {manual}'
    )
    return [warning("SSH key", path, detail, todo, cause="ssh-key-changed")]
