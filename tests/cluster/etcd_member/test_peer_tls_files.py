"""The cross-signatures and the revocation list, checked with openssl."""

import subprocess
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.certificates import CRL_FILE, PEER_CERTIFICATE_FILE, RELOAD_FILE, PeerTlsFiles
from agent.tls.certificate_authority import make_ca, sign_ca
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.key_files import CA_FILE, CA_KEY_FILE, read_key_file


class OneHead:
    """A head's state directory."""

    def __init__(self, directory: Path, letter: str) -> None:
        self.uid, self.state = letter * 32, directory / letter
        self.state.mkdir()
        place = HeadAddresses((f"{letter}.example",), ("192.0.2.1",), ("[::]:52390",))
        self.ca_pem = IdentityFiles(self.state, self.uid, lambda: place).load_or_issue(datetime.now(UTC)).ca_pem
        self.files = PeerTlsFiles(self.state)

    def show(self, received: dict[str, str], *others: OneHead) -> bool:
        """Write what etcd reads, in a cluster with these others."""
        return self.files.write(received, {other.uid: other.ca_pem for other in others})

    def sign(self, other: OneHead) -> str:
        """This head's signature of another one's CA."""
        return self.files.sign(other.uid, other.ca_pem)

    def accepts(self, other: OneHead) -> bool:
        """Return whether the certificates of the other head lead to this head's CA."""
        shown = str(other.state / PEER_CERTIFICATE_FILE)
        command = [
            "openssl",
            "verify",
            "-x509_strict",
            "-CAfile",
            str(self.state / CA_FILE),
            "-untrusted",
            shown,
            shown,
        ]
        return subprocess.run(command, capture_output=True, timeout=30, check=False).returncode == 0

    def revoked(self) -> set[int]:
        """The serial numbers in its list of revoked signatures, which its own CA must have signed."""
        crl = x509.load_der_x509_crl((self.state / CRL_FILE).read_bytes())
        command = ["openssl", "crl", "-inform", "DER", "-in", str(self.state / CRL_FILE), "-noout", "-CAfile"]
        checked = subprocess.run([*command, str(self.state / CA_FILE)], capture_output=True, timeout=30, check=True)
        assert b"verify OK" in checked.stderr
        return {entry.serial_number for entry in crl}


@pytest.fixture
def heads(tmp_path: Path) -> list[OneHead]:
    return [OneHead(tmp_path, letter) for letter in "abc"]


def test_signed_ca_is_accepted(heads: list[OneHead]) -> None:
    """One signature at a time: openssl, unlike etcd, does not try a second one."""
    a, b, c = heads
    for signer, other in ((b, c), (c, b)):
        a.show({signer.uid: signer.sign(a)}, b, c)
        assert signer.accepts(a)
        assert not other.accepts(a)


def test_signature_does_not_extend_to_a_third_head(heads: list[OneHead]) -> None:
    a, b, c = heads
    c.show({a.uid: a.sign(c), b.uid: b.sign(a)}, a, b)
    assert a.accepts(c)
    assert not b.accepts(c), "b has signed a, and a has signed c"


def test_eviction_revokes_the_signature(heads: list[OneHead]) -> None:
    a, b, c = heads
    signatures = {other.uid: x509.load_pem_x509_certificate(a.sign(other).encode()) for other in (b, c)}
    assert not a.show({}, b, c)
    assert a.revoked() == set()
    assert a.show({}, b), "etcd must end the connections of that head"
    assert a.revoked() == {signatures[c.uid].serial_number}
    a.files = PeerTlsFiles(a.state)
    assert a.show({}, b), "also after a restart of the agent"
    assert (a.state / RELOAD_FILE).read_text() == c.uid, "if that head is gone, this must not wait"
    (a.state / RELOAD_FILE).unlink()
    assert not a.show({}, b)
    assert not a.show({}, b, c), "etcd needs no reload when that head joins again"
    assert a.revoked() == set()


def test_only_matching_signatures_are_valid(heads: list[OneHead]) -> None:
    a, b, c = heads
    assert a.files.is_valid_signature(b.sign(a), b.uid, b.ca_pem)
    for pem in (b.sign(c), c.sign(a), a.ca_pem, b.ca_pem, b.sign(a) + c.sign(a), ""):
        assert not a.files.is_valid_signature(pem, b.uid, b.ca_pem)


def test_signature_of_a_ca_never_changes(heads: list[OneHead]) -> None:
    a, b, _ = heads
    assert a.sign(b) == a.sign(b)


@pytest.mark.parametrize("content", [b"", b"\xff"])
def test_a_damaged_signature_is_revoked_and_made_again(heads: list[OneHead], content: bytes) -> None:
    """An empty answer would tell the other head that it was removed."""
    a, b, _ = heads
    serial_number = x509.load_pem_x509_certificate(a.sign(b).encode()).serial_number
    (file,) = (a.state / "issued").iterdir()
    file.write_bytes(content)
    assert a.show({})
    assert a.revoked() == {serial_number}
    assert b.files.is_valid_signature(a.sign(b), a.uid, a.ca_pem)
    assert x509.load_pem_x509_certificate(a.sign(b).encode()).serial_number == serial_number


@pytest.mark.parametrize("wrong", ["name", "key"])
def test_a_signature_needs_the_name_and_the_key_of_this_heads_ca(heads: list[OneHead], wrong: str) -> None:
    a, b, c = heads
    own, other = (x509.load_pem_x509_certificate(one.ca_pem.encode()) for one in (a, c))
    mixed = SimpleNamespace(subject=own.subject, public_key=other.public_key)
    if wrong == "name":
        mixed = SimpleNamespace(subject=other.subject, public_key=own.public_key)
    signature = sign_ca(read_key_file(b.state / CA_KEY_FILE), mixed)
    assert not a.files.is_valid_signature(signature.public_bytes(Encoding.PEM).decode(), b.uid, b.ca_pem)


def test_a_head_signs_again_with_its_new_ca(heads: list[OneHead]) -> None:
    a, b, _ = heads
    a.sign(b)
    new = make_ca(a.uid)
    (a.state / CA_KEY_FILE).write_bytes(new.pem())
    assert b.files.is_valid_signature(a.sign(b), a.uid, new.certificate_pem)


def test_a_revocation_of_unknown_heads_stays_unknown(heads: list[OneHead]) -> None:
    """One of them may be evicted, so the connections must not wait for a turn."""
    a, b, _ = heads
    a.sign(b)
    (a.state / RELOAD_FILE).write_text("")
    assert a.show({})
    assert (a.state / RELOAD_FILE).read_text() == ""


def test_nothing_is_signed_without_both_cas(heads: list[OneHead]) -> None:
    a, b, _ = heads
    with pytest.raises(Unavailable, match="has no valid CA"):
        a.files.sign(b.uid, "no certificate")
    (a.state / CA_KEY_FILE).unlink()
    with pytest.raises(Unavailable, match="is missing"):
        a.sign(b)
