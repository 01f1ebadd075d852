"""cw-headctl heads evict HEAD --compromised: the removal of a head that an attacker controlled."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from agent.base.advice import Command, Message, ctl, head, operands, systemctl
from agent.config import ConfigError, load
from agent.config.system_files import AGENT_UNIT
from agent.ctl.agent_client import decode, request
from agent.ctl.display.output import eprint, format_count, print_error
from agent.ctl.head_lookup import with_witnesses
from agent.ctl.result import CliError, CommandResult, ExitStatus, after_changes, degraded_if
from agent.ctl.screen import Line, sanitize
from agent.heads.wire import EVICT_HEAD, LIST_HEADS, HeadSummary
from agent.log.message_ids import MESSAGE_IDS
from agent.tokens.wire import LIST_TOKENS, REVOKE_TOKEN

_KEY_CHANGED_EVENT = "Head key changed"
"""Every agent logs this event if a head's record gets other keys."""
_JOURNALCTL_TIMEOUT = 60.0


def check_options(arguments: Namespace) -> None:
    """Raise CliError if not all steps can be done from here."""
    if arguments.down:
        raise CliError("--compromised does not work with --down. Name the head", ExitStatus.USAGE)
    if arguments.agent.head:
        raise CliError("--compromised does not work with --head. Run it on a head that you trust", ExitStatus.USAGE)
    if os.geteuid() != 0:
        raise CliError("cannot revoke tokens: --compromised is for root: use sudo", ExitStatus.DENIED)


def evict_compromised(arguments: Namespace, uid: str, joined: str | None) -> CommandResult:
    """Remove the head, revoke tokens, and ask about the heads that it could have added or changed.

    Degraded if a head was not confirmed or a token not revoked.
    """
    is_removed_now = False
    try:
        request(arguments.agent, EVICT_HEAD.at(uid), doing=Message("remove {}", head(uid, "head ")))
        eprint(Message("Removed {}", head(uid)))
        is_removed_now = True
    except CliError as err:
        if err.http_status != 404:  # Otherwise an earlier command has removed it.
            eprint(Message("No token is revoked yet. Run again: {}", _evict_command(uid)))
            raise
    with after_changes(is_removed_now):
        revoked, failed, has_revoked = _revoke_tokens(arguments, uid)
    eprint(f"Revoked {format_count(len(revoked), 'token')}")
    changed = is_removed_now or has_revoked
    with after_changes(changed):
        unconfirmed = list(_confirm_changed_heads(arguments, joined or ""))
    secrets = _list_shared_secrets(arguments.config)
    lines: list[Line] = [
        Message("Not revoked: token {}. Run: {}", token, ctl("token", "revoke", *operands(token), root=True))
        for token in failed
    ]
    lines += [Message("Not confirmed: {}. To remove it: {}", head(one), _evict_command(one)) for one in unconfirmed]
    lines += [f"The head also knew {secret}" for secret in secrets]
    lines.append("It could read all records. Change passwords in kernel command lines and URLs, if there are any.")
    lines.append(
        Message(
            "It could forge dates. Check that you know every head and token: {}",
            ctl("heads").then(ctl("token", "ls"), ";"),
        )
    )
    data = {"removed": uid, "revoked": revoked, "not_revoked": failed, "unconfirmed": unconfirmed, "known": secrets}
    return CommandResult(data, lines=lines, exit_status=degraded_if(failed or unconfirmed), changed=changed)


def _evict_command(uid: str) -> Command:
    return ctl("heads", "evict", uid, "--compromised", root=True)


def _revoke_tokens(arguments: Namespace, uid: str) -> tuple[list[str], list[str], bool]:
    """Revoke the tokens that the head issued, and all unused join tokens.

    Return the revoked ones, the failed ones, and whether one was valid until now.
    """
    revoked, failed, has_revoked = [], [], False
    reply = request(arguments.agent, LIST_TOKENS, doing="list the tokens")
    for token_id, token in reply.data.items():
        unused_join = "HeadsJoin" in token.permissions and not (token.head or token.revoked)
        if token.issuer != uid and not unused_join:
            continue
        try:
            if not token.revoked:  # The removal has revoked the tokens of the head.
                request(arguments.agent, REVOKE_TOKEN.at(token_id), doing=f"revoke token {token_id}")
                has_revoked = True
            revoked.append(token_id)
        except CliError as err:
            print_error(err)
            failed.append(token_id)
    return revoked, failed, has_revoked


def _confirm_changed_heads(arguments: Namespace, since: str) -> Iterator[str]:
    """Ask about each head that was added or got other keys since the removed one joined. Yield the unconfirmed ones.

    Off a terminal, none is confirmed.
    """
    changed = _heads_with_changed_keys(since)
    reply = request(arguments.agent, LIST_HEADS, doing="list the heads")
    for uid, one in decode(with_witnesses(reply.envelope), dict[str, HeadSummary]).items():
        if uid == reply.meta["self"]:
            if changed and uid in changed:
                eprint(
                    Message(
                        "The keys in this head's own record were changed. Run: {}", systemctl("restart", AGENT_UNIT)
                    )
                )
            continue
        if (one.joined or since) >= since:
            why = f"it was added on {one.joined or 'an unknown date'}"
        elif changed is None:
            why = "its keys may have changed: this head's journal cannot be read"
        elif uid in changed:
            why = "its keys changed"
        else:
            continue
        name, url = one.description or "without a description", one.url or "no url"
        eprint(Message("{}, {}, {}: {}", head(uid, "Head "), name, url, why))
        if not _ask_confirmation(arguments):
            yield uid


def _ask_confirmation(arguments: Namespace) -> bool:
    if arguments.yes or not sys.stdin.isatty():
        return False  # --yes confirms the removal, not the other heads.
    print("Did you or a colleague do this? [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def _heads_with_changed_keys(since: str) -> set[str] | None:
    """Return the heads whose keys changed since then, from this head's journal. None if it cannot be read."""
    command = ["journalctl", "--quiet", "--output=json", "--output-fields=HEAD_UID"]
    if since:
        command.append(f"--since={since[:19].replace('T', ' ')} UTC")
    command += [f"_SYSTEMD_UNIT={AGENT_UNIT}.service", f"MESSAGE_ID={MESSAGE_IDS[_KEY_CHANGED_EVENT]}"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=_JOURNALCTL_TIMEOUT, check=True)
        return {sanitize(str(json.loads(line).get("HEAD_UID"))) for line in done.stdout.split("\n") if line}
    except (OSError, subprocess.SubprocessError, ValueError):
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
