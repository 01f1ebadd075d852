"""Tokens made with SSH host keys."""

import asyncio
import subprocess
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography.utils import CryptographyDeprecationWarning

from agent.base.errors import Conflict, Unauthorized, Unavailable
from agent.config import AuthConfig
from agent.tls.cluster_members import ClusterMembers
from agent.tokens.jwt import JwtMaker, JwtVerifier
from agent.tokens.ssh_keys import has_ssh_key_changed, load_signing_key, signing_key_path
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, Roster, head, members
from tests.support.keys.ssh import pair
from tests.support.machine.disks import DISKS

DAY = timedelta(days=1)


def maker(path: Path, who: ClusterMembers) -> JwtMaker:
    """A maker with the key in that file."""
    return JwtMaker(DISKS, path, Roster(who), StillClock())


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("arguments", ["-t ed25519", "-t rsa -b 2048", "-t rsa -b 2048 -m PEM", "-t ecdsa -b 384"])
async def test_token_is_valid_for_each_type_of_ssh_key(tmp_path: Path, arguments: str) -> None:
    path = tmp_path / "ssh_host_key"
    process = await asyncio.create_subprocess_exec("ssh-keygen", *arguments.split(), "-q", "-N", "", "-f", str(path))
    assert await process.wait() == 0
    clock, who = StillClock(), members(me=head(ssh_public=Path(f"{path}.pub").read_text()))
    issued = await JwtMaker(DISKS, path, Roster(who), clock).make("alice", ["HeadsRead"], DAY)
    assert JwtVerifier().verify(issued.token, who, clock.now()) == issued.claims
    assert (issued.claims.issuer, issued.claims.subject) == (ME, "alice")
    assert issued.claims.expires == clock.now() + DAY
    clock.move(86400 + 60)
    with pytest.raises(Unauthorized):
        JwtVerifier().verify(issued.token, who, clock.now())


async def test_each_token_has_its_own_id(tmp_path: Path) -> None:
    key = pair("ed25519")
    make = maker(key.write(tmp_path / "key"), members(me=head(ssh_public=key.public)))
    made = [await make.make("alice", ["HeadsRead"], DAY) for _ in range(2)]
    assert made[0].claims.token_id != made[1].claims.token_id


@pytest.mark.parametrize("kind", ["ed25519", "rsa2048", "p256", "p384", "p521"])
def test_public_key_has_the_format_of_the_record(tmp_path: Path, kind: str) -> None:
    key = pair(kind)
    assert load_signing_key(key.write(tmp_path / "key")).ssh_public == key.public.removesuffix(" root@head")


def test_error_for_each_unusable_key(tmp_path: Path) -> None:
    def why(path: Path) -> str:
        with pytest.raises(Unavailable) as caught:
            load_signing_key(path)
        return caught.value.reason

    (tmp_path / "junk").write_text("missing")
    (tmp_path / "half").write_bytes(pair("ed25519").write(tmp_path / "whole").read_bytes()[:200])
    assert "there is no SSH key at" in why(tmp_path / "nothing")
    assert "cannot be read: Is a directory" in why(tmp_path)
    assert "damaged or missing" in why(tmp_path / "junk")
    assert "damaged or missing" in why(tmp_path / "half")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "secret", "-f", str(tmp_path / "locked")], check=True)
    assert "is encrypted" in why(tmp_path / "locked")
    assert "is encrypted" in why(pair("rsa2048").write(tmp_path / "locked-pem", passphrase=b"secret", pem=True))
    assert "1024 bits: at least 2048" in why(pair("rsa1024").write(tmp_path / "weak"))
    subprocess.run(
        ["openssl", "ecparam", "-name", "secp256k1", "-genkey", "-noout", "-out", str(tmp_path / "curve")], check=True
    )
    assert "a curve that SSH does not know" in why(tmp_path / "curve")
    subprocess.run(["openssl", "dsaparam", "-genkey", "-noout", "-out", str(tmp_path / "dsa"), "1024"], check=True)
    with pytest.warns(CryptographyDeprecationWarning, match="DSA"):
        assert "DSA or other" in why(tmp_path / "dsa")


async def test_key_must_be_that_of_the_record(tmp_path: Path) -> None:
    make = maker(pair("ed25519").write(tmp_path / "key"), members(me=head(ssh_public=pair("ed25519", 1).public)))
    with pytest.raises(Conflict, match="not the ssh_public of its record"):
        await make.make("alice", ["HeadsRead"], DAY)


def test_systemd_credential_has_priority(tmp_path: Path) -> None:
    auth, environ = AuthConfig(ssh_key=tmp_path / "configured"), {"CREDENTIALS_DIRECTORY": str(tmp_path)}
    assert signing_key_path(auth, {}) == tmp_path / "configured"
    assert signing_key_path(auth, environ) == tmp_path / "configured"
    (tmp_path / "ssh_host_key").touch()
    assert signing_key_path(auth, environ) == tmp_path / "ssh_host_key"


def test_changed_host_key_is_detected(tmp_path: Path) -> None:
    credentials, path = tmp_path / "credentials", tmp_path / "ssh_host_key"
    credentials.mkdir()
    old, new = pair("ed25519"), pair("p256")
    auth, environ = AuthConfig(ssh_key=path), {"CREDENTIALS_DIRECTORY": str(credentials)}
    assert not has_ssh_key_changed(auth, environ)  # there never was one
    old.write(credentials / "ssh_host_key")
    for key, changed in ((old, False), (new, True)):
        key.write(path)
        (tmp_path / "ssh_host_key.pub").write_text(f"{key.public}\n")
        assert has_ssh_key_changed(auth, environ) == changed

    (tmp_path / "ssh_host_key.pub").unlink()
    assert not has_ssh_key_changed(auth, environ)  # cannot be told
    path.unlink()
    assert has_ssh_key_changed(auth, environ)


async def test_a_head_without_a_record_makes_no_token(tmp_path: Path) -> None:
    make = maker(pair("ed25519").write(tmp_path / "key"), replace(members(), heads={}))
    with pytest.raises(Conflict, match="not among the heads of its cluster"):
        await make.make("alice", ["HeadsRead"], DAY)
