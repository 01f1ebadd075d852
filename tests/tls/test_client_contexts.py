"""Which servers a joining head trusts by the CA whose hash it was given. The handshakes are in memory."""

import contextlib
import ssl
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.tls.client_contexts import WrongCertificate, own_etcd_context, pinned_ca_context
from tests.support.fakes.cluster_members import PEER
from tests.support.keys.pki import authority, certificate

CA = authority()


def shake_hands(certificate_file: Path) -> None:
    """Return if a client that trusts `CA` accepts a server with this certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate_file)
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    server = context.wrap_bio(to_server, to_client, server_side=True)
    client = pinned_ca_context(CA.pem, lambda: datetime.now(UTC)).wrap_bio(to_client, to_server)
    for end in (client, server):
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    client.do_handshake()


def test_a_certificate_of_an_intermediate_ca_is_refused(tmp_path: Path) -> None:
    shake_hands(certificate(CA, PEER).write(tmp_path / "direct.pem"))
    intermediate = authority("another head's CA", above=CA)
    shown = certificate(intermediate, PEER).write(tmp_path / "head.pem", intermediate)
    with pytest.raises(WrongCertificate, match="not issued directly"):
        shake_hands(shown)


def test_an_own_certificate_that_cannot_be_loaded_is_named(tmp_path: Path) -> None:
    identity = SimpleNamespace(ca_pem=CA.pem, certificate_path=tmp_path / "head.pem")
    with pytest.raises(Unavailable, match=f"cannot load {identity.certificate_path}"):
        own_etcd_context(identity, lambda: datetime.now(UTC))
