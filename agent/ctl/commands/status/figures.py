"""Formats the figures of a report. A function returns None if its part of the report is not known."""

from collections.abc import Iterator, Mapping
from datetime import datetime

from agent.base.text.advice import Message, Text, moment
from agent.base.text.formatting import format_bytes, format_disk_space, format_duration
from agent.ctl.display.formats import format_count
from agent.doctor.wire import (
    BackupLine,
    CertificateExpiry,
    CertificateLine,
    DatabaseLine,
    DatabaseMember,
    MembersLine,
    ServicesLine,
    StoreLine,
)


def format_services(services: ServicesLine | None, word: str) -> Message | None:
    """Format the count and the pauses. `word` follows the count: programs know it as "up"."""
    if not services:
        return None
    parts: list[Text] = [f"{services.ready} of {services.expected} {word}"]
    for name, end in services.paused.items():
        until = moment(f"{end[:16]}Z", "until ")
        if name == "*":
            parts.append(Message(t"restarts paused {until}"))
        else:
            parts.append(Message(t"restarts of {name} paused {until}"))
    return Message.join("; ", parts)


def format_database(database: DatabaseLine | None, members: MembersLine | None) -> str | None:
    """Format the kind, the size, and how many voters may fail."""
    if not database:
        return None
    kind = database.kind
    if database.adopted:
        kind += " of the site"
    parts = [kind, format_bytes(database.size)]
    if members:
        parts += _count_voters(members)
    if database.age is not None:
        parts.append(f"read {database.age:.0f} s ago")
    return ", ".join(parts)


def _count_voters(members: MembersLine) -> Iterator[str]:
    voters = format_count(members.voters, "voter")
    if members.unchecked:
        yield f"{voters}, {members.unchecked} not checked"
        if failing := members.voters - members.well - members.unchecked:
            yield f"{failing} failing"
        return
    yield f"{members.well} of {voters}"
    quorum = members.voters // 2 + 1
    if members.well > quorum:
        yield f"{members.well - quorum} may fail"
    else:
        yield "none may fail"


def format_voters(members: MembersLine | None, names: Mapping[str, str]) -> str | None:
    """Format the names of the voters, each with its problem."""
    if not members:
        return None
    voters = [member for member in members.all if member.voter]
    return ", ".join(sorted(_format_voter(voter, names.get(voter.head, voter.head)) for voter in voters))


def _format_voter(voter: DatabaseMember, name: str) -> str:
    if voter.lags:
        return f"{name} (lags)"
    if voter.unchecked:
        return f"{name} (not checked)"
    if voter.no_leader:
        return f"{name} (no leader)"
    if not voter.answers:
        return f"{name} (no answer)"
    return name


def format_store(store: StoreLine | None, *, with_age: bool = False) -> str | None:
    """Format the use of the disk, and the last scan."""
    if not store:
        return None
    text = format_disk_space(store.used, store.free)
    if scan := store.scan:
        files = format_count(scan.files, "file")
        when = f"scan {format_duration(scan.ago, at_least=2)} ago" if with_age else "last scan"
        text += f"; {when}: {files}, {scan.unused} unused ({format_bytes(scan.unused_bytes)})"
        if scan.unmanaged:
            text += f", {scan.unmanaged} of the site without a reference ({format_bytes(scan.unmanaged_bytes)})"
    return text


def format_trash(store: StoreLine | None) -> str | None:
    """Format the contents of the trash."""
    if not store:
        return None
    if not store.trash_files:
        return "empty"
    return f"{format_count(store.trash_files, 'file')}, {format_bytes(store.trash_bytes)}"


def format_certificate(certificate: CertificateLine | None) -> str | None:
    """Format the expiry of the head's certificate, and of the one that clients get instead."""
    if not certificate:
        return None
    own = _format_expiry(certificate)
    return f"{own}; the site's for clients is {_format_expiry(certificate.site)}" if certificate.site else own


def _format_expiry(expiry: CertificateExpiry) -> str:
    return f"good until {expiry.until[:10]} ({format_count(expiry.days, 'day')})"


def format_certificate_days(certificate: CertificateLine | None) -> str | None:
    """Format the days until the first of the two certificates expires."""
    if not certificate:
        return None
    return format_count(min(certificate.days, (certificate.site or certificate).days), "day")


def format_backup(backup: BackupLine | None, now: float) -> str:
    """Format the size and the age of the newest backup."""
    when = format_backup_age(backup, now)
    if not backup:
        return when
    return f"{format_bytes(backup.bytes)}, {when}"


def format_backup_age(backup: BackupLine | None, now: float) -> str:
    """Format the age of the newest backup in days. `now` is a Unix time."""
    if not backup:
        return "none yet"
    days = int((now - datetime.fromisoformat(backup.made).timestamp()) // 86400)
    if days > 0:
        return f"{format_count(days, 'day')} ago"
    return "today"
