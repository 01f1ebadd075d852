"""The certificate and the revocation list for this head's etcd member.

There is no common CA. A member trusts only its own head's CA. The heads sign each other's CA, and a member presents its
certificate followed by these signatures. An eviction revokes the signature of that head's CA.
"""

import contextlib
import hashlib
from collections.abc import Mapping
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from agent.base.disks import durable_files
from agent.base.disks.listing import list_entries
from agent.base.errors import Unavailable
from agent.tls.ca_certificates import CERTIFICATE_ERRORS, parse_cas
from agent.tls.certificate_authority import CertificateAndKey, make_crl, sign_ca
from agent.tls.key_files import (
    CA_KEY_FILE,
    HEAD_CERTIFICATE_FILE,
    SIGNATURES_DIRECTORY,
    read_key_file,
)
from agent.tls.peer_certificate import is_issued_by

PEER_CERTIFICATE_FILE, CRL_FILE = "peer.pem", "peer.crl"
"""This head's certificate with the signatures by other heads, and the list of signatures that this head has revoked."""
RELOAD_FILE = "etcd.needs-reload"
"""Exists from a revocation until the connections that etcd accepted before it are closed.

It has the uids of the heads whose signatures were revoked. If it is empty, they are not known.
"""


class PeerTlsFiles:
    """The files in the state directory. All methods block, and raise Unavailable if a file or CA cannot be used."""

    def __init__(self, state: Path) -> None:
        self._state_directory = state
        self._written_content: tuple[object, ...] = ()
        """The arguments of the last `write`."""

    def sign(self, uid: str, ca_pem: str) -> str:
        """Sign another head's CA. Returns PEM, and for the same CA always the same signature."""
        path, own = self._signature_path(uid, ca_pem), self._load(CA_KEY_FILE)
        with contextlib.suppress(FileNotFoundError, *CERTIFICATE_ERRORS):
            signature = x509.load_pem_x509_certificate(path.read_bytes())
            if is_issued_by(signature, own.certificate):  # Otherwise this head's former CA made it.
                return signature.public_bytes(Encoding.PEM).decode()
        path.parent.mkdir(mode=0o700, exist_ok=True)
        signature = sign_ca(own, _select_head_ca(uid, ca_pem), _serial_number(path))
        durable_files.write_atomically(path, pem := signature.public_bytes(Encoding.PEM))
        self._written_content = ()
        return pem.decode()

    def is_valid_signature(self, pem: str, uid: str, ca_pem: str) -> bool:
        """Return whether the PEM text is the signature of this head's CA by that head."""
        found = parse_cas(pem)
        own = self._load(CA_KEY_FILE).certificate
        return (
            len(found) == 1
            and found[0].public_key() == own.public_key()
            and found[0].subject == own.subject
            and is_issued_by(found[0], _select_head_ca(uid, ca_pem))
        )

    def write(self, received: Mapping[str, str], heads: Mapping[str, str]) -> bool:
        """Write the files for etcd. Returns whether etcd may still have connections with a revoked signature.

        `received`: the signatures of this head's CA, by the uid of the signer. `heads`: the CAs of the other heads.
        """
        head = (self._state_directory / HEAD_CERTIFICATE_FILE).read_bytes()
        state = (head, dict(received), dict(heads))
        if state != self._written_content:
            self._write_crl(heads)
            chain = self._load(HEAD_CERTIFICATE_FILE).certificate_pem + "".join(received.values())
            durable_files.write_atomically(self._state_directory / PEER_CERTIFICATE_FILE, chain.encode())
            self._written_content = state
        return (self._state_directory / RELOAD_FILE).exists()

    def _write_crl(self, heads: Mapping[str, str]) -> None:
        """Revoke the signatures of all CAs but these."""
        trusted = {self._signature_path(uid, ca_pem) for uid, ca_pem in heads.items()}
        paths = sorted(set(list_entries(self._state_directory / SIGNATURES_DIRECTORY, "*.pem")) - trusted)
        revoked = [_serial_number(path) for path in paths]
        file, former = self._state_directory / CRL_FILE, set[int]()
        with contextlib.suppress(FileNotFoundError, *CERTIFICATE_ERRORS):
            former = {entry.serial_number for entry in x509.load_der_x509_crl(file.read_bytes())}
        if uids := {path.name.partition(".")[0] for path in paths if _serial_number(path) not in former}:
            self._require_reload(uids)
        durable_files.write_atomically(file, make_crl(self._load(CA_KEY_FILE), revoked).public_bytes(Encoding.DER))

    def _require_reload(self, uids: set[str]) -> None:
        mark = self._state_directory / RELOAD_FILE
        with contextlib.suppress(FileNotFoundError):
            earlier = mark.read_text("ascii", "replace").split()
            uids = {*uids, *earlier} if earlier else set()
        durable_files.write_atomically(mark, " ".join(sorted(uids)).encode())

    def _load(self, name: str) -> CertificateAndKey:
        pair = read_key_file(self._state_directory / name)
        if pair is None:
            raise Unavailable(f"{self._state_directory / name} is missing. Restart the agent")
        return pair

    def _signature_path(self, uid: str, ca_pem: str) -> Path:
        digest = hashlib.sha256(_select_head_ca(uid, ca_pem).public_bytes(Encoding.DER)).hexdigest()[:16]
        return self._state_directory / SIGNATURES_DIRECTORY / f"{uid}.{digest}.pem"


def _serial_number(path: Path) -> int:
    """Return the serial number of a signature. It is made from the file's name, so a damaged file is revoked too."""
    with contextlib.suppress(FileNotFoundError, *CERTIFICATE_ERRORS):
        return x509.load_pem_x509_certificate(path.read_bytes()).serial_number
    return int.from_bytes(hashlib.sha256(path.name.encode()).digest()[:19]) | 1


def _select_head_ca(uid: str, ca_pem: str) -> x509.Certificate:
    """Return the head's own CA. A site may add further CAs to the record."""
    found = parse_cas(ca_pem)
    if not found:
        raise Unavailable(f"the record of head {uid} has no valid CA")
    return next((ca for ca in found if f" {uid} " in ca.subject.rfc4514_string()), found[0])
