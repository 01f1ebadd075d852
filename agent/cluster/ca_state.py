"""This head's CA and its rotation, as the API shows them."""

from __future__ import annotations

from msgspec import Struct


class CaState(Struct, frozen=True):
    """CAs by the SHA-256, in hex, of their DER certificates. `next` and `former` are null except in a rotation."""

    issuing: str
    next: str | None
    former: str | None
    records: dict[str, list[str]]
    """By head: the CAs against which this head checks its certificate."""
    engine: list[str] | None
    """The CAs that this head's etcd member trusts. Null without a member."""


class RotationResult(Struct, frozen=True):
    """The new CA of this head, which is the only one in `heads`. The agent restarts, and then drops the former CA."""

    ca_sha256: str
    heads: list[str]
    steps: list[str]
