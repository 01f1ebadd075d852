"""What the heads of earlier releases cannot do. Heads before 0.3.0 neither list, send nor fetch files."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import msgspec
from msgspec import Struct

from agent.base.errors import AgentError
from agent.base.text.advice import Message
from agent.copies.wire import LIST_MISSING
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES, PeerClient
from agent.tls.cluster_members import Head

TOO_OLD = "its agent is older than 0.3.0"
SENDS_NO_FILES = f"{TOO_OLD}, and sends no files"


def runs_0_2(member: Head) -> bool:
    """Return whether the agent of a head is of a release before 0.3.0."""
    return member.version == "0.2.0"


def offers_spares(member: Head) -> bool:
    """Return whether the agent of a head is of 0.4.0 or later."""
    return not (member.version or "").startswith(("0.2.", "0.3."))


def advise_upgrade(sources: Message) -> Message:
    """Return the advice for a head of 0.2 that lacks files which the heads `sources` have."""
    return Message("its agent is older than 0.3.0, and fetches no file: upgrade it, or copy them from {}", sources)


class _MissingFile(Struct):
    """The field of an entry in GET /head/files/missing that every release has."""

    filename: str


async def ask_missing_files(peers: PeerClient, uids: Sequence[str], timeout: float) -> dict[str, set[str]]:
    """Return the files that heads of 0.2 lack, by uid. A head that does not answer is left out."""
    lacking = {}

    async def ask(uid: str) -> None:
        with suppress(AgentError, msgspec.ValidationError):
            path = LIST_MISSING.path
            response = await peers.request(uid, "GET", path, timeout=timeout, largest=MAX_LIST_RESPONSE_BYTES)
            if response.status == 200:
                lacking[uid] = {file.filename for file in msgspec.convert(response.data, list[_MissingFile])}

    await asyncio.gather(*map(ask, uids))
    return lacking
