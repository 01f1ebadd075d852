"""Answers the heads that ask for signatures in GET /head/peerurl. `CrossSignatures` is the side that asks."""

from collections.abc import Sequence

from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.cross_signatures import CrossSignatures
from agent.peers.head_registry import HeadRegistry


class PeerAnswers:
    """What other heads need from this one, so that their etcd members trust each other."""

    def __init__(self, registry: HeadRegistry, signatures: CrossSignatures, peer_files: PeerTlsFiles) -> None:
        self._registry = registry
        self._signatures = signatures
        self._peer_files = peer_files

    @property
    def accepted_by(self) -> Sequence[str]:
        """The heads whose members accept this head's member."""
        return sorted(self._signatures.signers)

    def cross_sign_ca(self, uid: str) -> str | None:
        """Sign the CA of another head. None if the cluster has no such head. Blocks. Raises Unavailable."""
        head = self._registry.members.heads.get(uid)
        return self._peer_files.sign(uid, head.ca_pem) if head is not None and head.ca_pem else None
