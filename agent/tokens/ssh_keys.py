"""Loads SSH keys for signing and verifying tokens."""

from collections.abc import Mapping
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
    load_ssh_private_key,
    load_ssh_public_key,
)
from msgspec import Struct

from agent.base.errors import Unavailable
from agent.config import AuthConfig
from agent.config.base_ini import ABSENT_CREDENTIAL
from agent.tls.key_checks import check_ssh_public

CREDENTIAL_NAME = "ssh_host_key"
"""The systemd credential with the key. If there is one, auth.ssh_key is not used."""

PublicKey = ed25519.Ed25519PublicKey | rsa.RSAPublicKey | ec.EllipticCurvePublicKey
PrivateKey = ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey

_CURVE_ALGORITHMS = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}
_USABLE_KEY_HINT = "use an ed25519, ECDSA or RSA key"


class UnusableKey(Exception):
    """A key that cannot sign or verify tokens. The text is the end of a sentence that begins with "the key"."""


class VerificationKey(Struct, frozen=True):
    """A public key and its JWT algorithm (RFC 7518, RFC 8037)."""

    key: PublicKey
    algorithm: str


class SigningKey(Struct, frozen=True):
    """A private key, its JWT algorithm, and its public key in the format of `ssh_public`."""

    key: PrivateKey
    algorithm: str
    ssh_public: str


def parse_verification_key(ssh_public: str) -> VerificationKey:
    """Parse a head's `ssh_public`. Raises UnusableKey."""
    try:
        words = check_ssh_public(ssh_public).split()
    except ValueError as err:
        raise UnusableKey(str(err)) from err
    key = load_ssh_public_key(" ".join(words[:2]).encode())
    match key:
        case ed25519.Ed25519PublicKey():
            return VerificationKey(key, "EdDSA")
        case rsa.RSAPublicKey():
            return VerificationKey(key, "RS256")
        case ec.EllipticCurvePublicKey():
            return VerificationKey(key, _CURVE_ALGORITHMS[key.curve.name])
        case _:
            raise UnusableKey(f"has a type that cannot verify tokens: {_USABLE_KEY_HINT}")


def signing_key_path(auth: AuthConfig, environ: Mapping[str, str]) -> Path:
    """Return the path of the signing key: the systemd credential if there is one, otherwise auth.ssh_key."""
    if directory := environ.get("CREDENTIALS_DIRECTORY"):
        credential = Path(directory) / CREDENTIAL_NAME
        if credential.exists():
            return credential
    return auth.ssh_key


def load_signing_key(path: Path, origin: str = "") -> SigningKey:
    """Load this head's private key. `origin` is from `Config.cite`. Raises Unavailable with the reason. Blocks."""
    try:
        raw = path.read_bytes()
    except FileNotFoundError as err:
        raise Unavailable(f"cannot sign tokens: there is no SSH key at {path} (auth.ssh_key)", code="ssh-key") from err
    except OSError as err:
        raise Unavailable(f"cannot sign tokens: {path} cannot be read: {err.strerror}", code="ssh-key") from err
    try:
        return parse_signing_key(raw)
    except UnusableKey as err:
        raise Unavailable(f"cannot sign tokens: the SSH key of auth.ssh_key{origin} {err}", code="ssh-key") from err


def parse_signing_key(raw: bytes) -> SigningKey:
    """Parse the content of a key's file. Raises UnusableKey."""
    key = _parse_private_key(raw)
    public = _format_public_key(key)
    return SigningKey(key, parse_verification_key(public).algorithm, public)


def has_ssh_key_changed(auth: AuthConfig, environ: Mapping[str, str], origin: str = "") -> bool:
    """Return whether auth.ssh_key now has another key than the one that signs. Blocks.

    The agent can only read the public key, in the file with the suffix .pub. False if it cannot read that file.
    Raises Unavailable if the agent's key cannot sign.
    """
    try:
        path = signing_key_path(auth, environ)
        if path.read_bytes().startswith(ABSENT_CREDENTIAL.encode()) and auth.ssh_key.exists():
            return True
        used = load_signing_key(path, origin).ssh_public
        if not auth.ssh_key.exists():
            return True
        return auth.ssh_key.with_name(f"{auth.ssh_key.name}.pub").read_text("ascii").split()[:2] != used.split()[:2]
    except OSError, UnicodeDecodeError:
        return False


def _format_public_key(key: PrivateKey) -> str:
    try:
        return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode("ascii")
    except ValueError as err:
        raise UnusableKey(f"has a curve that SSH does not know: {_USABLE_KEY_HINT}") from err


def _parse_private_key(raw: bytes) -> PrivateKey:
    """Parse a private key in the format of OpenSSH, or in PEM as older hosts have it."""
    try:
        if b"BEGIN OPENSSH PRIVATE KEY" in raw:
            key: object = load_ssh_private_key(raw, password=None)
        else:
            key = load_pem_private_key(raw, password=None)
    except TypeError as err:
        raise UnusableKey("is encrypted: use a key without a passphrase") from err
    except UnsupportedAlgorithm as err:
        raise UnusableKey(f"has a type that cannot sign tokens: {_USABLE_KEY_HINT}") from err
    except ValueError as err:
        raise UnusableKey(f"is not a private key, or it is damaged or missing: {_USABLE_KEY_HINT}") from err
    if not isinstance(key, PrivateKey):
        raise UnusableKey(f"has a type (DSA or other) that cannot sign tokens: {_USABLE_KEY_HINT}")
    return key
