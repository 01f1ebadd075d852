"""The files of this head's CA and certificate."""

import subprocess
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from agent.base.errors import DependencyFailed, Unavailable
from agent.base.jobs.loops import Loops
from agent.tls.certificate_renewer import CertificateRenewer
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, PEER
from tests.support.keys.pki import authority, certificate
from tests.support.machine.disks import DISKS

NOW = datetime.now(UTC).replace(microsecond=0)
HERE = HeadAddresses(("head1", "head1.example.org"), ("192.0.2.1", "2001:db8::1"), ("[::]:52390",))


class Moving:
    """A head whose names and addresses change."""

    def __init__(self) -> None:
        self.place = HERE

    def __call__(self) -> HeadAddresses:
        """Where it is now."""
        return self.place


def opened(directory: Path, now: datetime = NOW, *, uid: str = ME, place: HeadAddresses = HERE) -> HeadIdentity:
    """The identity as a start at that moment finds or makes it."""
    return IdentityFiles(directory, uid, lambda: place).load_or_issue(now)


def shown(directory: Path) -> x509.Certificate:
    """The head's certificate."""
    return x509.load_pem_x509_certificate((directory / "head.pem").read_bytes())


def test_first_start_creates_valid_certificates(tmp_path: Path) -> None:
    identity = opened(tmp_path)
    for purpose in ("sslserver", "sslclient"):
        subprocess.run(
            ["openssl", "verify", "-x509_strict", "-purpose", purpose, "-CAfile", "ca.pem", "head.pem"],
            cwd=tmp_path,
            check=True,
            stdout=subprocess.DEVNULL,
        )
    assert identity.url == "https://192.0.2.1:52390"
    assert "PRIVATE" not in identity.ca_pem
    assert [p.stat().st_mode & 0o777 for p in (tmp_path / "ca.key", tmp_path / "head.pem")] == [0o600, 0o600]
    assert (tmp_path / "ca.pem").read_text() == identity.ca_pem


def test_fields_of_the_certificates(tmp_path: Path) -> None:
    identity = opened(tmp_path)
    ca, head = x509.load_pem_x509_certificate(identity.ca_pem.encode()), shown(tmp_path)
    assert ME in str(ca.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value)
    assert head.subject.get_attributes_for_oid(NameOID.COMMON_NAME) == []
    names = head.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.UniformResourceIdentifier) == [f"urn:clusterware:head:{ME}"]
    assert names.get_values_for_type(x509.DNSName) == [f"{ME}.heads.internal", "head1", "head1.example.org"]
    assert [str(ip) for ip in names.get_values_for_type(x509.IPAddress)] == ["192.0.2.1", "2001:db8::1"]
    assert (ca.not_valid_before_utc.year, ca.not_valid_after_utc.year) == (2000, 9999)
    assert head.not_valid_before_utc == NOW - timedelta(days=30)
    assert head.not_valid_after_utc == NOW + timedelta(days=365)


def test_each_ca_has_another_name(tmp_path: Path) -> None:
    made = []
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
        made.append(x509.load_pem_x509_certificate(opened(tmp_path / name).ca_pem.encode()))
    assert made[0].subject != made[1].subject


def test_a_second_start_changes_nothing(tmp_path: Path) -> None:
    first = opened(tmp_path)
    files = IdentityFiles(tmp_path, ME, lambda: HERE)
    assert files.load_or_issue(NOW + timedelta(days=334)) == first


@pytest.mark.parametrize(
    ("when", "place"),
    [
        (timedelta(days=336), HERE),
        (timedelta(days=400), HERE),
        (timedelta(days=-31), HERE),
        (timedelta(), HeadAddresses(HERE.dns_names, ("192.0.2.7",), HERE.listen_addresses)),
        (timedelta(), HeadAddresses(("renamed",), HERE.addresses, HERE.listen_addresses)),
    ],
)
def test_renewed_certificate_keeps_its_key(tmp_path: Path, when: timedelta, place: HeadAddresses) -> None:
    first = opened(tmp_path)
    second = opened(tmp_path, NOW + when, place=place)
    assert second.fingerprint != first.fingerprint
    assert (second.key_sha256, second.ca_pem) == (first.key_sha256, first.ca_pem)
    assert shown(tmp_path).not_valid_after_utc == NOW + when + timedelta(days=365)
    assert opened(tmp_path, NOW + when, place=place) == second


def test_new_ca_issues_a_certificate_for_the_same_key(tmp_path: Path) -> None:
    first = opened(tmp_path)
    ca = authority("another CA")
    ca.write(tmp_path / "ca.key")
    second = opened(tmp_path)
    assert second.ca_pem == ca.pem
    assert second.key_sha256 == first.key_sha256
    shown(tmp_path).verify_directly_issued_by(ca.certificate)


def _cut(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-300])


def _foreign_key(path: Path) -> None:
    ours, foreign = path.read_text(), authority("foreign")
    certificate_part = ours[ours.index("-----BEGIN CERTIFICATE") :]
    foreign.write(path)
    key_part = path.read_text().partition("-----BEGIN CERTIFICATE")[0]
    path.write_text(key_part + certificate_part)


def _directory(path: Path) -> None:
    path.unlink()
    path.mkdir()


DAMAGE: dict[str, Callable[[Path], object]] = {
    "empty": lambda path: path.write_bytes(b""),
    "junk": lambda path: path.write_bytes(b"\0\xffjunk"),
    "cut off": _cut,
    "another key": _foreign_key,
    "a directory": _directory,
}


@pytest.mark.parametrize("name", ["ca.key", "head.pem"])
@pytest.mark.parametrize("damage", DAMAGE)
def test_damaged_files_are_reported_and_not_changed(tmp_path: Path, name: str, damage: str) -> None:
    opened(tmp_path)
    DAMAGE[damage](tmp_path / name)
    before = {p.name: p.read_bytes() for p in tmp_path.iterdir() if p.is_file()}
    with pytest.raises(Unavailable, match=name):
        opened(tmp_path)
    assert {p.name: p.read_bytes() for p in tmp_path.iterdir() if p.is_file()} == before


def test_ca_file_without_a_ca_is_refused(tmp_path: Path) -> None:
    certificate(authority(), PEER).write(tmp_path / "ca.key")
    with pytest.raises(Unavailable, match="not that of a CA"):
        opened(tmp_path)


def test_certificate_of_another_head_is_refused(tmp_path: Path) -> None:
    opened(tmp_path)
    with pytest.raises(Unavailable, match=f"urn:clusterware:head:{ME}, and this head is {PEER}"):
        opened(tmp_path, uid=PEER)


def test_start_completes_files_after_a_crash(tmp_path: Path) -> None:
    first = opened(tmp_path)
    (tmp_path / "head.pem").unlink()
    (tmp_path / ".head.pem.new").write_text("half a ke")
    second = opened(tmp_path)
    assert second.ca_pem == first.ca_pem
    assert sorted(p.name for p in tmp_path.iterdir()) == ["ca.key", "ca.pem", "client-ca.pem", "head.pem", "uid"]


def test_readable_private_key_gets_mode_0600(tmp_path: Path) -> None:
    opened(tmp_path)
    (tmp_path / "head.pem").chmod(0o644)
    opened(tmp_path)
    assert (tmp_path / "head.pem").stat().st_mode & 0o777 == 0o600


def test_missing_state_directory_is_reported(tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match=r"cannot write .*ca\.key: No such file"):
        opened(tmp_path / "nowhere")


async def test_renewer_repeats_a_failed_notification(tmp_path: Path) -> None:
    moving, clock, heard = Moving(), StillClock(), list[HeadIdentity]()
    files = IdentityFiles(tmp_path, ME, moving)
    first = files.load_or_issue(clock.now())

    async def hear(identity: HeadIdentity) -> None:
        heard.append(identity)
        if len(heard) == 1:
            raise DependencyFailed("the database is busy")

    keeper = CertificateRenewer(DISKS, files, first, clock, Loops(DISKS), hear)
    await keeper.check()
    assert (heard, keeper.identity) == ([], first)
    moving.place = HeadAddresses(HERE.dns_names, ("192.0.2.8",), HERE.listen_addresses)
    with pytest.raises(DependencyFailed):
        await keeper.check()
    assert keeper.identity.addresses == ("192.0.2.8",)
    for _ in range(2):
        await keeper.check()
    assert heard == [keeper.identity, keeper.identity]


async def test_renewer_checks_every_minute(tmp_path: Path) -> None:
    files, clock, loops = IdentityFiles(tmp_path, ME, lambda: HERE), StillClock(), Loops(DISKS)

    async def hear(_identity: HeadIdentity) -> None:
        """Nobody changes anything."""

    CertificateRenewer(DISKS, files, files.load_or_issue(clock.now()), clock, loops, hear)

    assert [loop.name for loop in loops.all if loop.interval <= 60] == ["certificate"]


@pytest.mark.parametrize("name", ["ca.pem", "client-ca.pem"])
@pytest.mark.parametrize("content", [b"", b"\xff"])
def test_damaged_files_without_a_key_are_written_again(tmp_path: Path, name: str, content: bytes) -> None:
    ca = x509.load_pem_x509_certificate(opened(tmp_path).ca_pem.encode())
    (tmp_path / name).write_bytes(content)
    opened(tmp_path)
    assert x509.load_pem_x509_certificate((tmp_path / name).read_bytes()).public_key() == ca.public_key()


def test_an_address_among_the_names_is_an_ip_entry_and_no_address_of_the_head(tmp_path: Path) -> None:
    place = HeadAddresses(("api.example.net", "10.77.0.12", "192.0.2.1"), ("192.0.2.1",), ("[::]:52390",))
    identity = opened(tmp_path, place=place)
    issued = x509.load_pem_x509_certificate(identity.certificate_path.read_bytes())
    names = issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert list(map(str, names.get_values_for_type(x509.IPAddress))) == ["192.0.2.1", "10.77.0.12"]
    assert names.get_values_for_type(x509.DNSName)[1:] == ["api.example.net"]
    assert identity.addresses == ("192.0.2.1",)
    assert opened(tmp_path, place=place).fingerprint == identity.fingerprint
