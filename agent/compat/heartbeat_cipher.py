"""Encrypts the heartbeats of a connection with a head of version 0.2, after TLS has carried the key."""

from __future__ import annotations

import secrets
from collections.abc import Iterator

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from agent.base.errors import BadRequest

_KEY_BYTES, _NONCE_BYTES, _TAG_BYTES, _LENGTH_BYTES = 32, 12, 16, 2
_RECORD_TYPE = b"\x17\x03\x03"
"""TLS records begin with these bytes (RFC 8446, section 5.2). A firewall may check that a TLS connection has them."""
_HEADER_BYTES = len(_RECORD_TYPE) + _LENGTH_BYTES
_NOT_AUTHENTIC = "invalid heartbeat: it was changed in the network, or has the wrong key"


def generate_key() -> bytes:
    """Return a key for one connection. The receiver chooses it, so records of other connections are invalid."""
    return secrets.token_bytes(_KEY_BYTES)


class HeartbeatCipher:
    """One end of a connection: it either encrypts or decrypts. Each heartbeat is one record of AES-256-GCM.

    The nonce is the number of the record, which is not sent. So a repeated, missing or reordered record is invalid.
    """

    def __init__(self, key: bytes) -> None:
        """Raises ValueError if the key has the wrong length."""
        if len(key) != _KEY_BYTES:
            raise ValueError(f"the key for heartbeats must have {_KEY_BYTES} bytes")
        self._key = key  # An AESGCM object keeps 3 KB, and takes only microseconds to create.
        self._record_count = 0
        self._received = b""
        """The beginning of the next record. Its length field limits it to 64 KiB."""

    def encrypt(self, frame: bytes) -> bytes:
        """Return the next record. The frame must be shorter than 65,520 bytes; with 15 heads it has about 700."""
        header = _RECORD_TYPE + (len(frame) + _TAG_BYTES).to_bytes(_LENGTH_BYTES)
        return header + AESGCM(self._key).encrypt(self._next_nonce(), frame, header)

    def decrypt(self, data: bytes) -> Iterator[bytes]:
        """Yield the frames that `data` completes. Raises BadRequest, and then the connection must end."""
        self._received += data
        while len(header := self._received[:_HEADER_BYTES]) == _HEADER_BYTES:
            if not header.startswith(_RECORD_TYPE):
                raise BadRequest(_NOT_AUTHENTIC)
            end = _HEADER_BYTES + int.from_bytes(header[-_LENGTH_BYTES:])
            if len(self._received) < end:
                return
            record, self._received = self._received[_HEADER_BYTES:end], self._received[end:]
            try:
                frame = AESGCM(self._key).decrypt(self._next_nonce(), record, header)
            except InvalidTag:
                raise BadRequest(_NOT_AUTHENTIC) from None
            yield frame

    def _next_nonce(self) -> bytes:
        self._record_count += 1
        return self._record_count.to_bytes(_NONCE_BYTES)
