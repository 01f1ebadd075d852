"""The report about one head: its main figures and all findings. `cw-headctl status` shows it."""

from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from agent.base.api import basic_endpoints
from agent.base.api.endpoint import Endpoint
from agent.base.api.wire import Changed
from agent.doctor.finding import Finding, Level


class HeadLine(Struct, frozen=True):
    """One head of the cluster. `heard_by` of the `others` receive its heartbeats."""

    uid: str
    description: str
    state: str
    heard_by: int
    others: int
    version: str | None
    name: str = ""
    """Its short name, which no other head has."""


class DatabaseLine(Struct, frozen=True):
    """The database. `size` is in bytes. `age` is in seconds, and null if the records are the newest."""

    kind: str
    size: int
    age: float | None
    adopted: bool
    """True if the etcd belongs to the site."""


class DatabaseMember(Struct, frozen=True):
    """One etcd member."""

    head: str
    """The uid of its head. Empty if it belongs to no head."""
    voter: bool
    leader: bool
    answers: bool
    lags: bool = False
    """It answers, but has not applied the committed writes."""
    unchecked: bool = False
    """It is connected to this head's member, but cannot be asked through its agent."""
    no_leader: bool = False
    """It can be asked, but knows no leader."""


class MembersLine(Struct, frozen=True):
    """The etcd members. `well` of the `voters` answer and do not lag."""

    voters: int
    well: int
    all: tuple[DatabaseMember, ...] = ()
    """Also the members without a vote."""
    unchecked: int = 0
    """The other voters that are connected, but cannot be asked through their agents."""


class ServicesLine(Struct, frozen=True):
    """The number of services, and how many of them are up."""

    up: int
    all: int
    paused: dict[str, str] = {}
    """The time (RFC 3339 UTC) until which restarts are paused, by service. `*` means all services."""
    ready: int = 0
    """How many of the `expected` are ready or idle."""
    expected: int = 0
    """How many services run or should run."""


class ScanLine(Struct, frozen=True):
    """The last scan of the file store. `ago` is in seconds."""

    files: int
    unused: int
    unused_bytes: int
    ago: float
    unmanaged: int = 0
    """The site's files that would go if they were named. `unused` has those that a cleanup would take."""
    unmanaged_bytes: int = 0


class StoreLine(Struct, frozen=True):
    """The disk of the file store (`used` in percent, `free` in bytes), and its trash."""

    used: float
    free: int
    trash_files: int
    trash_bytes: int
    scan: ScanLine | None
    """Null before the first scan."""


class CertificateExpiry(Struct, frozen=True):
    """When a certificate ends. `until` is RFC 3339 UTC."""

    until: str
    days: int


class CertificateLine(CertificateExpiry, frozen=True):
    """The certificate of this head."""

    site: CertificateExpiry | None = None
    """The site's certificate, if clients get that one."""


class BackupLine(Struct, frozen=True):
    """The newest backup. `made` is RFC 3339 UTC."""

    name: str
    path: str | None
    """Null for callers on the network."""
    made: str
    bytes: int


class Report(Struct, frozen=True, kw_only=True):
    """One head at one moment. A field is null if its check failed; a finding says why."""

    level: Level
    """The level of the worst finding that is not ignored."""
    took: float
    """Seconds."""
    uid: str
    description: str
    version: str
    host_name: str | None = None
    """The name of the machine, as the agent sees it."""
    cluster: str | None = None
    standing: str | None = None
    verdict: str | None = None
    heads: tuple[HeadLine, ...] | None = None
    database: DatabaseLine | None = None
    members: MembersLine | None = None
    services: ServicesLine | None = None
    store: StoreLine | None = None
    certificate: CertificateLine | None = None
    backup: BackupLine | None = None
    findings: tuple[Finding, ...]
    """The worst first."""


def without_measurements(report: Report) -> Report:
    """Return the report without the figures that change all the time: durations, ages, and sizes."""
    database, store = report.database, report.store
    if database is not None:
        database = replace(database, size=0, age=None)
    if store is not None:
        scan = replace(store.scan, ago=0.0) if store.scan is not None else None
        store = replace(store, used=round(store.used), free=0, scan=scan)
    return replace(report, took=0.0, database=database, store=store)


ReportFields = dict[str, Any]
"""Fields of Report, by name."""


SHOW_REPORT = basic_endpoints.SHOW_REPORT.typed(Report)
FOLLOW_REPORT = Endpoint("GET", "/head/doctor/events")
IGNORE_FINDING = Endpoint("PUT", "/head/doctor/ignored/{id}", Finding, meta=Changed)
UNIGNORE_FINDING = Endpoint("DELETE", "/head/doctor/ignored/{id}", str)
COLLECT_SUPPORT_FILES = Endpoint("POST", "/head/report", dict[str, str])
