"""The site's certificate for clients."""

import asyncio
import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from agent.config import ApiConfig, Config, LiveConfig
from agent.heads.certificate_findings import check_site_certificate
from agent.tls.certificate_authority import CERTIFICATE_LIFETIME, CertificateSubject, issue_certificate, make_ca
from agent.tls.client_contexts import pinned_ca_context
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.server_tls import ServerTls
from agent.tls.site_certificate import SiteCertificate
from tests.support.logs import log_lines

ME = "0" * 32
SITE = make_ca("5" * 32)


def write(directory: Path, name: str, made: datetime) -> None:
    """Put a certificate for this DNS name, valid for a year from then on, into the site's two files."""
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = issue_certificate(SITE, key.public_key(), CertificateSubject("5" * 32, (name,), ()), made)
    (directory / "site.pem").write_bytes(certificate.public_bytes(Encoding.PEM))
    (directory / "site.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


class Site:
    """A head's TLS server, and what it shows."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        (directory / "state").mkdir()
        identity = IdentityFiles(directory / "state", ME, lambda: HeadAddresses((), ("127.0.0.1",), ())).load_or_issue(
            datetime.now(UTC)
        )
        self.ca_pem = identity.ca_pem
        self.live = LiveConfig(Config())
        self.now = lambda: datetime.now(UTC)
        self.certificate = SiteCertificate(self.live, lambda: self.now())
        self.tls = ServerTls(lambda: ClusterMembers("c", ME, {}, {}, 1), lambda: identity, self.certificate)
        self.port = 0

    def configure(self) -> None:
        """Name the site's files in the configuration."""
        api = ApiConfig(certificate=self.directory / "site.pem", key=self.directory / "site.key")
        self.live.config = replace(self.live.config, api=api)

    async def shown(self, context: ssl.SSLContext, name: str = "head1.example.org") -> list[str]:
        """The DNS names of the certificate that a client gets."""
        sock = socket.create_connection(("127.0.0.1", self.port))
        _, writer = await asyncio.open_connection(sock=sock, ssl=context, server_hostname=name)
        der = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        names = x509.load_der_x509_certificate(der).extensions.get_extension_for_class(x509.SubjectAlternativeName)
        return names.value.get_values_for_type(x509.DNSName)


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    made = Site(tmp_path)

    async def serve(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=made.tls.listener_context)
    made.port = server.sockets[0].getsockname()[1]
    async with server:
        yield made


def client() -> ssl.SSLContext:
    """Takes any certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def test_clients_get_the_site_certificate_and_heads_do_not(site: Site) -> None:
    own = [f"{ME}.heads.internal"]
    assert await site.shown(client()) == own
    write(site.directory, "old.example.org", datetime.now(UTC))
    site.configure()
    assert await site.shown(client()) == ["old.example.org"]
    assert await site.shown(pinned_ca_context(site.ca_pem, lambda: datetime.now(UTC))) == own
    write(site.directory, "renewed.example.org", datetime.now(UTC))
    assert await site.shown(client()) == ["renewed.example.org"]


@pytest.mark.parametrize("fault", ["expired", "gone", "no PEM", "another key"])
async def test_invalid_site_certificate_is_not_used_and_logged_once(site: Site, fault: str) -> None:
    now = datetime.now(UTC)
    write(
        site.directory,
        "site.example.org",
        now - CERTIFICATE_LIFETIME - timedelta(days=1) if fault == "expired" else now,
    )
    if fault == "gone":
        (site.directory / "site.key").unlink()
    if fault == "no PEM":
        (site.directory / "site.pem").write_text("nothing")
    if fault == "another key":
        former = (site.directory / "site.key").read_bytes()
        write(site.directory, "site.example.org", now)
        (site.directory / "site.key").write_bytes(former)
    site.configure()
    with log_lines() as lines:
        for _ in range(2):
            assert await site.shown(client()) == [f"{ME}.heads.internal"]
    assert [line["event"] for line in lines if line["log_level"] == "warning"] == ["Site certificate not used"]
    (finding,) = check_site_certificate(site.certificate.problem, site.certificate.expires_at, now)
    assert finding.level == "failed"
    write(site.directory, "site.example.org", now)
    assert await site.shown(client()) == ["site.example.org"]
    assert site.certificate.problem is None


@pytest.mark.release
async def test_the_site_certificate_may_have_an_rsa_key(site: Site) -> None:
    command = "openssl req -x509 -newkey rsa:2048 -nodes -keyout site.key -out site.pem -subj /CN=a"
    arguments = [*command.split(), "-addext", "subjectAltName=DNS:rsa.example.org"]
    await asyncio.to_thread(subprocess.run, arguments, cwd=site.directory, check=True, capture_output=True)
    site.configure()
    assert await site.shown(client()) == ["rsa.example.org"]


async def test_a_site_certificate_that_goes_during_a_handshake_is_not_used(site: Site) -> None:
    def remove_key() -> datetime:
        (site.directory / "site.key").unlink()
        return datetime.now(UTC)

    write(site.directory, "site.example.org", datetime.now(UTC))
    site.configure()
    site.now = remove_key  # The date is checked after the files, and before the handshake loads them.
    assert await site.shown(client()) == [f"{ME}.heads.internal"]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
async def test_site_certificate_must_be_utf_8(site: Site, encoding: str) -> None:
    write(site.directory, "site.example.org", datetime.now(UTC))
    for path in (site.directory / "site.pem", site.directory / "site.key"):
        path.write_text(path.read_text(), encoding, newline="\r\n")
    site.configure()
    shown = await site.shown(client())
    if encoding == "utf-16":
        problem = "has no well-formed PEM certificate (the file must be UTF-8)"
        assert site.certificate.problem == f"{site.directory}/site.pem {problem}"
    else:
        assert shown == ["site.example.org"]
