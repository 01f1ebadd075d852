"""cw-headctl heads evict HEAD --compromised: the removal of a head that an attacker controlled."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from msgspec import structs

from agent.base.text.advice import Message, head, systemctl
from agent.config import ConfigError, load
from agent.config.system_files import AGENT_UNIT
from agent.ctl.client.api import decode, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import request_roster
from agent.ctl.commands.heads.evict_views import compromised_command, compromised_evicted
from agent.ctl.commands.heads.results import CompromisedEviction
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, after_changes, degraded_if
from agent.ctl.display.formats import format_count, sanitize
from agent.ctl.display.output import eprint, print_error
from agent.ctl.display.result import Result
from agent.heads.wire import EVICT_HEAD, HeadSummary
from agent.log.message_ids import MESSAGE_IDS
from agent.tokens.wire import LIST_TOKENS, REVOKE_TOKEN

_KEY_CHANGED_EVENT = "Head key changed"
"""Every agent logs this event if a head's record gets other keys."""
_JOURNALCTL_TIMEOUT = 60.0


class _Revocation(NamedTuple):
    """Ids of tokens. `changed` is true if one of them was valid until now."""

    revoked: list[str]
    failed: list[str]
    changed: bool


def evict_compromised(arguments: Arguments, uid: str, joined: str | None) -> Result[CompromisedEviction]:
    """Remove the head, revoke tokens, and ask about the heads that it could have added or changed.

    Degraded if a head was not confirmed or a token not revoked.
    """
    changed = _remove_head(arguments.agent, uid)
    with after_changes(changed):
        tokens = _revoke_tokens(arguments.agent, uid)
    eprint(f"Revoked {format_count(len(tokens.revoked), 'token')}")
    changed |= tokens.changed
    with after_changes(changed):
        unconfirmed = list(_confirm_changed_heads(arguments, joined or ""))
    done = CompromisedEviction(uid, tokens.revoked, tokens.failed, unconfirmed, _list_shared_secrets(arguments.config))
    status = degraded_if(done.not_revoked or done.unconfirmed)
    return Result(done, compromised_evicted, json=structs.asdict(done), exit_status=status, changed=changed)


def _remove_head(agent: AgentEndpoint, uid: str) -> bool:
    """Return False if an earlier command has removed it. Raises CliError."""
    try:
        request(agent, EVICT_HEAD.at(uid), doing=Message(t"remove {head(uid, 'head ')}"))
    except CliError as err:
        if err.http_status == 404:
            return False
        eprint(Message(t"No token is revoked yet. Run again: {compromised_command(uid)}"))
        raise
    eprint(Message(t"Removed {head(uid)}"))
    return True


def _revoke_tokens(agent: AgentEndpoint, uid: str) -> _Revocation:
    """Revoke the tokens that the head issued, and all unused join tokens."""
    revoked = []
    failed = []
    changed = False
    reply = request(agent, LIST_TOKENS, doing="list the tokens")
    for token_id, token in reply.data.items():
        unused_join = "HeadsJoin" in token.permissions and not (token.head or token.revoked)
        if token.issuer != uid and not unused_join:
            continue
        try:
            if not token.revoked:  # The removal has revoked the tokens of the head.
                request(agent, REVOKE_TOKEN.at(token_id), doing=f"revoke token {token_id}")
                changed = True
            revoked.append(token_id)
        except CliError as err:
            print_error(err)
            failed.append(token_id)
    return _Revocation(revoked, failed, changed)


def _confirm_changed_heads(arguments: Arguments, since: str) -> Iterator[str]:
    """Ask about each head that was added or got other keys since the removed one joined. Yield the unconfirmed ones.

    Off a terminal, none is confirmed.
    """
    changed = _heads_with_changed_keys(since)
    roster = request_roster(arguments.agent)
    for uid, member in decode(roster.members, dict[str, HeadSummary]).items():
        if uid == roster.own_uid:
            if changed and uid in changed:
                eprint(
                    Message(t"The keys in this head's own record were changed. Run: {systemctl('restart', AGENT_UNIT)}")
                )
            continue
        if (member.joined or since) >= since:
            why = f"it was added on {member.joined or 'an unknown date'}"
        elif changed is None:
            why = "its keys may have changed: this head's journal cannot be read"
        elif uid in changed:
            why = "its keys changed"
        else:
            continue
        name = member.description or "without a description"
        eprint(Message(t"{head(uid, 'Head ')}, {name}, {member.url or 'no url'}: {why}"))
        if not arguments.display.ask("Did you or a colleague do this?"):
            yield uid


def _heads_with_changed_keys(since: str) -> set[str] | None:
    """Return the heads whose keys changed since then, from this head's journal. None if it cannot be read."""
    command = ["journalctl", "--quiet", "--output=json", "--output-fields=HEAD_UID"]
    if since:
        command.append(f"--since={since[:19].replace('T', ' ')} UTC")
    command += [f"_SYSTEMD_UNIT={AGENT_UNIT}.service", f"MESSAGE_ID={MESSAGE_IDS[_KEY_CHANGED_EVENT]}"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=_JOURNALCTL_TIMEOUT, check=True)
        return {sanitize(str(json.loads(line).get("HEAD_UID"))) for line in done.stdout.split("\n") if line}
    except OSError, subprocess.SubprocessError, ValueError:
        return None


def _list_shared_secrets(path: str) -> list[str]:
    """List secrets in this head's configuration that all heads of a site usually share, with the next step."""
    try:
        config = load(Path(path))
    except ConfigError as err:
        return [f"the secrets in its configuration. This head's configuration cannot be read: {err}"]
    secrets = []
    if config.files.platform_url:
        secrets.append(f"the platform's token in {config.files.platform_token}. Revoke it there, and make another one")
    if config.api.certificate:
        secrets.append(f"the key of the site's certificate {config.api.certificate}, if heads share it. Revoke it")
    if config.etcd.endpoints and config.etcd.certificate:
        secrets.append(f"the key for the site's etcd in {config.etcd.certificate}, if heads share it. Revoke it")
    return secrets
