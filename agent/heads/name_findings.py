"""Checks the host names in the URLs of other heads, as this head resolves them.

A head's etcd listens only at the first address in its record, and advertises the name in its URL. So that name must
resolve to this address. A head's own name does not count: Debian resolves it to 127.0.1.1. Nor does the name
of a head that does not run: DNS may have moved it to a survivor, and NAT can only be told from a mistake by an answer.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from ipaddress import ip_address
from itertools import compress
from urllib.parse import urlsplit

from msgspec import Struct

from agent.base.errors import Unavailable
from agent.base.text.shell import shell_quote
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, Finding, failed, warning
from agent.heads.clock_findings import PEER_TIMEOUT
from agent.peers.dns import is_address, start_lookup
from agent.tls.cluster_members import ClusterMembers, Head

Lookups = Mapping[str, Collection[str] | None]
"""The addresses of each name. None after a timeout."""


class WrongName(Struct, frozen=True):
    """The name in a head's peer URL, which does not resolve to the address of its etcd."""

    name: str
    resolved: tuple[str, ...]
    head: Head
    is_certain: bool
    """False if no head has these addresses. Then the record may be outdated, or NAT may lead to the head."""


def name_checks(members: Callable[[], ClusterMembers], list_up: Callable[[], Collection[str]]) -> list[DoctorCheck]:
    """Return the doctor's check of the names of the other heads. `list_up` returns the uids of those that are up."""

    async def examine() -> DoctorCheckResult:
        try:
            known = members()
            up_uids = list_up()
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)  # The finding about the database has the reason.
        up = [head for uid, head in known.heads.items() if uid in up_uids]
        deadline = asyncio.get_running_loop().time() + PEER_TIMEOUT
        addresses = known.addresses_by_host
        others = [head for uid, head in known.heads.items() if uid != known.self_uid]
        lookups = await _resolve_all([*addresses, *map(_peer_host, others)])
        unresolved = {name: addresses[name] for name in addresses if name in lookups and not lookups[name]}
        late = [name for name in unresolved if lookups[name] is None]
        suspects = find_wrong_names(others, lookups, known.heads.values())
        running, translated = await asyncio.gather(
            filter_running(suspects, up, known.heads.values(), deadline), _filter_translated(suspects, deadline)
        )
        wrong = [suspect for suspect in running if suspect not in translated]
        findings = check_names(unresolved, late, wrong)
        timeouts = findings if len(late) == len(unresolved) and not wrong else ()
        return DoctorCheckResult(findings, is_complete=None not in lookups.values(), timeouts=timeouts)

    return [DoctorCheck("names", examine)]


async def look_up_wrong_names(heads: Sequence[Head], cluster: Iterable[Head] = ()) -> list[WrongName]:
    """Resolve the names of these heads for `find_wrong_names`."""
    return find_wrong_names(heads, await _resolve_all(map(_peer_host, heads)), cluster)


def find_wrong_names(heads: Sequence[Head], lookups: Lookups, cluster: Iterable[Head] = ()) -> list[WrongName]:
    """Return the wrong names in the peer URLs of `heads`. `cluster` has further heads to which a name may lead."""
    known = {address for head in (*heads, *cluster) for address in head.addresses}
    wrong = []
    for head in heads:
        name = _peer_host(head)
        resolved = lookups.get(name)
        if resolved and head.addresses and head.addresses[0] not in resolved:
            is_certain = any(address in known or ip_address(address).is_loopback for address in resolved)
            wrong.append(WrongName(name, tuple(sorted(resolved)), head, is_certain))
    return wrong


async def filter_running(
    wrong: Sequence[WrongName], up: Collection[Head], cluster: Collection[Head], deadline: float
) -> list[WrongName]:
    """Return the names of the heads that are `up`, or answer at their recorded address by the loop's `deadline`.

    A head may seem down only because its name is wrong. `cluster` has the heads that may have taken over its address.
    """

    async def is_running(head: Head) -> bool:
        if head in up:
            return True
        address = head.addresses[0]
        if any(address in other.addresses for other in cluster if other != head):
            return False
        # [api] listen may keep the agent off that address, and etcd may be stopped.
        return any(await asyncio.gather(*(_is_open(address, url, deadline) for url in (head.url, head.peer_url))))

    return list(compress(wrong, await asyncio.gather(*(is_running(one.head) for one in wrong))))


def describe_wrong_names(wrong: Sequence[WrongName]) -> str:
    """Return each name with both addresses."""
    return "; ".join(
        f"{one.name} resolves to {' and '.join(one.resolved)}, but that head's etcd listens only at "
        f"{one.head.addresses[0]}"
        for one in wrong
    )


def advise_wrong_names(wrong: Sequence[WrongName]) -> str:
    """Return how to make the names lead to etcd."""
    lines = _format_hosts({one.name: one.head.addresses for one in wrong})
    condition = "" if all(one.is_certain for one in wrong) else "unless a head has just got that address, "
    return (
        f"{condition}correct DNS, or put into /etc/hosts on all heads: {lines}. Or change [api] url or [heads] network "
        "on the head with that name"
    )


def check_names(
    unresolved: Mapping[str, Sequence[str]], late: Sequence[str] = (), wrong: Sequence[WrongName] = ()
) -> list[Finding]:
    """Report the names that are `wrong`, and those whose lookup has failed or, for those in `late`, has timed out.

    The values of `unresolved` are the addresses in the records.
    """
    if not unresolved and not wrong:
        return []
    detail = "etcd needs the names of the other heads"
    steps = []
    if unknown := [name for name in unresolved if name not in late]:
        detail += f", and these do not resolve: {', '.join(unknown)}"
    if late:
        detail += f", and the lookup of these took more than {PEER_TIMEOUT:g} s: {', '.join(late)}"
    if unresolved:
        fix = "fix DNS" if unknown else "if this stays, fix DNS"
        lines = _format_hosts(unresolved)
        steps.append(f"{fix}, or add to /etc/hosts: {lines}" if lines else fix)
    if wrong:
        detail += f", and {describe_wrong_names(wrong)}"
        steps.append(advise_wrong_names(wrong))
    todo = "; also, ".join(steps)
    items = [*unresolved, *(one.name for one in wrong)]
    report = failed if unresolved or any(one.is_certain for one in wrong) else warning
    return [report("names", THIS_HEAD, detail, todo, cause="name-unresolved", items=items)]


def _format_hosts(addresses: Mapping[str, Sequence[str]]) -> str:
    return ", ".join(f"`{own[0]} {shell_quote(name)}`" for name, own in addresses.items() if own)


def _peer_host(head: Head) -> str:
    return urlsplit(head.peer_url or "").hostname or ""


async def _resolve_all(hosts: Iterable[str]) -> Lookups:
    names = list(dict.fromkeys(host for host in hosts if host and not is_address(host)))
    return dict(zip(names, await asyncio.gather(*map(_resolve, names)), strict=True))


async def _resolve(name: str) -> set[str] | None:
    try:
        async with asyncio.timeout(PEER_TIMEOUT):
            return {str(address[0]) for *_, address in await asyncio.wrap_future(start_lookup(name, None))}
    except TimeoutError:
        return None
    except OSError, UnicodeError:
        return set()


async def _filter_translated(suspects: Sequence[WrongName], deadline: float) -> list[WrongName]:
    """Return the names whose addresses no record has, but at which the agent's port is open, as through NAT."""
    foreign = [one for one in suspects if not one.is_certain]
    are_open = await asyncio.gather(*(_is_open(one.resolved[0], one.head.url, deadline) for one in foreign))
    return list(compress(foreign, are_open))


async def _is_open(address: str, url: str | None, deadline: float) -> bool:
    """Return whether the port of `url` accepts a connection at `address`."""
    try:
        async with asyncio.timeout_at(deadline):
            _, writer = await asyncio.open_connection(address, urlsplit(url or "").port or 443)
    except OSError:  # TimeoutError is an OSError.
        return False
    writer.close()
    return True
