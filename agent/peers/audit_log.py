"""Journal messages about changes of the heads' records. `member_changes` has what every head logs on the members."""

from collections.abc import Mapping

import structlog

from agent.base.text.head_names import name_heads
from agent.log.head_names import HEAD_NAMES
from agent.peers.head_record import KEY_FIELDS
from agent.records.record import Record
from agent.tls.cluster_members import Head
from agent.tls.key_checks import ssh_fingerprint

log = structlog.get_logger()


def log_registered(record: Record) -> None:
    """Log that a head was added to the cluster."""
    HEAD_NAMES.update(name_heads({record.uid: record.body}))  # The registry has not read it yet.
    log.info("Head registered", head_uid=record.uid, ssh_key=ssh_fingerprint(record.body.get("ssh_public", "")))


def log_changed(before: Record, after: Record) -> None:
    """Log on the head that received the request which fields of a head's record changed."""
    fields = sorted(name for name in {*before.body, *after.body} if before.body.get(name) != after.body.get(name))
    log.info("Head changed", head_uid=after.uid, fields=fields)


def log_changed_keys(before: Mapping[str, Head], after: Mapping[str, Head]) -> None:
    """Log changed keys of heads. Every head does this, because one of them may be compromised."""
    for uid in before.keys() & after.keys():
        old, new = before[uid], after[uid]
        fields = [name for name in KEY_FIELDS if getattr(old, name) != getattr(new, name)]
        if fields:
            log.warning(
                "Head key changed",
                audit=1,
                head_uid=uid,
                fields=fields,
                old_ssh_key=ssh_fingerprint(old.ssh_public),
                new_ssh_key=ssh_fingerprint(new.ssh_public),
                todo="check that an administrator made this change: the owner of the new key can act as this head",
            )


def log_removed(record: Record) -> None:
    """Log that a head was removed from the cluster."""
    log.warning("Head removed", head_uid=record.uid, description=record.body.get("description", ""))
