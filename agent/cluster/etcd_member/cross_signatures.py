"""The exchange of signatures between heads. etcd members trust each other through these.

This works without the database, because a quorum may need the signatures.
"""

import asyncio
from collections.abc import Collection, Mapping
from functools import partial
from pathlib import Path

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.disks.disks import Disks
from agent.base.disks.durable_files import write_atomically
from agent.base.errors import AgentError
from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.unit import prepare_in_thread
from agent.cluster.wire import SHOW_PEER_URL
from agent.heartbeat.service import CONNECT_SPACING
from agent.peers.messages import PeerResponse
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.tls.cluster_members import Head

PEER_TIMEOUT = 3.0
"""Seconds that another head has to answer."""

_NO_ANSWER = PeerResponse(0, {"data": {}})
_decode = msgspec.json.Decoder(dict[str, tuple[str, str]]).decode


class CrossSignatures:
    """The signatures of this head's CA by the other heads, also in a file."""

    def __init__(
        self, disks: Disks, self_uid: str, file: Path, peer_files: PeerTlsFiles, peers: PinnedCaClient
    ) -> None:
        self._disks = disks
        self._self_uid = self_uid
        self._file = file
        self._peer_files = peer_files
        self._peers = peers
        self._received: dict[str, tuple[str, str]] | None = None
        """The CA and its signature, by the uid of the head that signed. None: the file was not read yet."""

    @property
    def signers(self) -> set[str]:
        """The heads that signed this head's CA. Their members accept this head's member."""
        return set(self._received or ())

    async def exchange(self, heads: Mapping[str, Head], signers: Collection[str]) -> bool:
        """Get missing signatures from `signers`, and write the files. Returns whether etcd needs a reload."""
        if self._received is None:
            self._received = await prepare_in_thread(self._disks, self._read)
        others = {uid: head for uid, head in heads.items() if uid != self._self_uid and head.ca_pem}
        cas = {uid: head.ca_pem or "" for uid, head in others.items()}
        received = {uid: pair for uid, pair in self._received.items() if pair[0] == cas.get(uid)}
        missing = [uid for uid, head in others.items() if uid in signers and uid not in received and head.peer_url]
        for uid, answer in (await self.ask_all(missing, heads)).items():
            signature = answer.data.get("signature")
            if not isinstance(signature, str):
                continue
            if await prepare_in_thread(
                self._disks, partial(self._peer_files.is_valid_signature, signature, uid, cas[uid])
            ):
                received[uid] = (cas[uid], signature)
        if received != self._received:
            self._received = received
            await prepare_in_thread(self._disks, lambda: write_atomically(self._file, msgspec.json.encode(received)))
        signatures = {uid: signature for uid, (_, signature) in received.items()}
        return await prepare_in_thread(self._disks, lambda: self._peer_files.write(signatures, cas))

    async def are_complete(self, owners: Collection[str], heads: Mapping[str, Head]) -> bool:
        """Return whether these heads have all signed each other's CA."""
        answers = await self.ask_all(owners, heads)
        signers = {uid: set(answer.data.get("signed_by") or ()) for uid, answer in answers.items()}
        signers[self._self_uid] = self.signers
        return all(set(owners) - {uid} <= signers[uid] for uid in owners)

    async def ask_all(self, uids: Collection[str], heads: Mapping[str, Head]) -> dict[str, PeerResponse]:
        """Ask these heads, except this one, about their cluster. The data are empty if a head is unreachable."""
        others = [uid for uid in uids if uid != self._self_uid]
        requests = (self._ask(uid, heads[uid], number * CONNECT_SPACING) for number, uid in enumerate(others))
        return dict(zip(others, await asyncio.gather(*requests), strict=True))

    async def _ask(self, uid: str, head: Head, delay: float) -> PeerResponse:
        if not head.url:
            return _NO_ANSWER
        await asyncio.sleep(delay)
        path = SHOW_PEER_URL.query(uid=self._self_uid).path
        try:
            answer = await self._peers.request(
                head.url, head.ca_pem or "", None, "GET", path, head=uid, timeout=PEER_TIMEOUT
            )
        except AgentError:
            return _NO_ANSWER
        return answer if answer.status == 200 and isinstance(answer.data, dict) else _NO_ANSWER

    def _read(self) -> dict[str, tuple[str, str]]:
        """Read the file. Drops signatures of a former CA of this head. The other heads sign again what is missing."""
        try:
            pairs = _decode(self._file.read_bytes())
        except (FileNotFoundError, *JSON_ERRORS):
            return {}
        is_valid = self._peer_files.is_valid_signature
        return {uid: (ca, signature) for uid, (ca, signature) in pairs.items() if is_valid(signature, uid, ca)}
