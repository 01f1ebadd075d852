"""The values that the subcommands of `heads` return, and that their views render."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.base.text.advice import Message
from agent.ctl.display.blocks import Line
from agent.heads.sole_files import SoleFiles
from agent.heads.wire import DownHead, HeadSummary, KeptHead, RecordSource
from agent.peers.head_status import QuorumState
from agent.tokens.wire import TokenRecord


class HeadList(Struct, frozen=True, kw_only=True):
    """The members of the cluster. Each mapping is by uid."""

    heads: Mapping[str, HeadSummary]
    witnesses: Mapping[str, HeadSummary]
    names: Mapping[str, str]
    roles: Mapping[str, str]
    """Only requested for a terminal."""
    heartbeat_timeout: float
    standing: QuorumState
    problem: Message
    """Why this head is no longer a member. Empty if it is one."""


class DownList(Struct, frozen=True, kw_only=True):
    """The heads that are down, and the uids of those whose state is unknown."""

    down: Sequence[DownHead]
    unknown: Sequence[str]
    standing: QuorumState
    has_quorum: bool


class HeadEviction(Struct, frozen=True):
    """The eviction of one named head, planned or done."""

    uid: str
    head: HeadSummary
    sole_files: Mapping[str, SoleFiles]
    tokens: Mapping[str, TokenRecord]
    is_compromised: bool = False


class DownEvictionPlan(Struct, frozen=True, kw_only=True):
    """What `evict --down` would do."""

    down: Sequence[DownHead]
    kept: Sequence[KeptHead]
    sole_files: Mapping[str, SoleFiles]
    tokens: Mapping[str, TokenRecord]
    is_forced: bool
    recovery: Sequence[Line]
    """What this head keeps, if it would continue alone."""


class DownEviction(Struct, frozen=True):
    """What `evict --down` has done."""

    removed: Sequence[DownHead]
    kept: Sequence[KeptHead]
    sole_files: Mapping[str, SoleFiles]
    tokens: Mapping[str, TokenRecord]
    records: RecordSource | None
    """Set if this head continues alone."""


class CompromisedEviction(Struct, frozen=True):
    """What `evict --compromised` has done, and what is left. These are also the fields of its JSON."""

    removed: str
    revoked: Sequence[str]
    not_revoked: Sequence[str]
    unconfirmed: Sequence[str]
    """The heads that it could have added or changed."""
    known: Sequence[str]
    """The secrets that it knew, each with the next step."""
