"""The cryptography library parses names and extensions only when they are used. Damage there is found early."""

import re
import ssl
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from agent.base.errors import Unavailable
from agent.tls.ca_certificates import is_rotating
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.key_checks import check_ca_pem
from agent.tls.key_files import read_key_file
from tests.support.fakes.cluster_members import ME
from tests.support.keys.pki import authority, certificate

# Each is a part of a certificate in DER, and what replaces it.
VERSION = bytes.fromhex("a003020102"), bytes.fromhex("a003020103")
NAME = bytes.fromhex("06035504030c"), bytes.fromhex("060355040303")
EXTENSION = bytes.fromhex("0603551d0f"), bytes.fromhex("0603551d0e")


def damaged(pem: str, damage: tuple[bytes, bytes]) -> str:
    (block,) = re.findall(r"-----BEGIN CERTIFICATE.*?END CERTIFICATE-----\n", pem, re.DOTALL)
    der = ssl.PEM_cert_to_DER_cert(block)
    assert damage[0] in der
    return pem.replace(block, ssl.DER_cert_to_PEM_cert(der.replace(*damage)))


def start_with_damage(path: Path, damage: tuple[bytes, bytes]) -> None:
    files = IdentityFiles(path.parent, ME, lambda: HeadAddresses(("head1",), ("192.0.2.1",), ("[::]:52390",)))
    files.load_or_issue(datetime.now(UTC))
    path.write_text(damaged(path.read_text(), damage))
    files.load_or_issue(datetime.now(UTC))


@pytest.mark.parametrize(("name", "damage"), [("ca.key", NAME), ("head.pem", EXTENSION)])
def test_a_damaged_key_file_is_named(tmp_path, name, damage):
    with pytest.raises(Unavailable, match=f"cannot use {tmp_path / name}"):
        start_with_damage(tmp_path / name, damage)


def test_a_damaged_ca_for_clients_is_written_again(tmp_path):
    start_with_damage(tmp_path / "client-ca.pem", VERSION)
    assert check_ca_pem((tmp_path / "client-ca.pem").read_text())


@pytest.mark.parametrize("damage", [VERSION, NAME, EXTENSION])
def test_a_damaged_ca_is_refused_in_a_new_record_and_skipped_in_a_stored_one(damage):
    pem = damaged(authority().pem, damage)
    with pytest.raises(ValueError, match="certificate"):
        check_ca_pem(pem)
    assert not is_rotating(pem)


def test_a_key_of_another_type_is_refused(tmp_path):
    path = certificate(authority(), ME, key=Ed25519PrivateKey.generate()).write(tmp_path / "head.pem")
    with pytest.raises(Unavailable, match="not an elliptic-curve key"):
        read_key_file(path)
