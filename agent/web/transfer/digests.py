"""The headers by which a client says what a file must be: Repr-Digest and Content-Digest (RFC 9530). Pure."""

import base64
import hashlib
import re
from collections.abc import Iterable, Mapping

from agent.base.checksums import Checksum
from agent.base.errors import BadRequest, InvalidValue

_HEADERS = ("repr-digest", "content-digest")
"""They are the same for a whole file without an encoding."""
_ALGORITHMS = {"sha-256": "sha256", "sha-512": "sha512"}
"""The active ones of IANA's registry."""
_MEMBER = re.compile(r"([a-z*][\w.*-]*)=:([a-z0-9+/]*)=*:(?:;.*)?", re.ASCII | re.IGNORECASE)
_FORM = "Send sha-256=:BASE64:, with the output of `openssl dgst -sha256 -binary FILE | base64`"


def parse_digests(headers: Iterable[tuple[str, str]]) -> frozenset[Checksum]:
    """Return the checksums in the headers. Raises InvalidValue for a header that would check nothing.

    Raises BadRequest if they announce a digest in a trailer, because aiohttp discards trailers.
    """
    checksums, is_given = set(), False
    for name, value in headers:
        if name.lower() == "trailer" and any(field.strip() in _HEADERS for field in value.lower().split(",")):
            raise BadRequest("the agent does not read trailers. Send the digest as a header")
        if name.lower() not in _HEADERS:
            continue
        is_given = True
        for member in value.split(","):
            if not (found := _MEMBER.fullmatch(member.strip())) or len(found[2]) % 4 == 1:
                raise InvalidValue(f"{name} is not valid. {_FORM}")
            if algorithm := _ALGORITHMS.get(found[1].lower()):
                digest = base64.b64decode(found[2] + "==")
                if len(digest) != hashlib.new(algorithm).digest_size:
                    raise InvalidValue(f"the {found[1]} in {name} has a wrong length. {_FORM}")
                checksums.add(Checksum(algorithm, digest.hex()))
    if is_given and not checksums:
        raise InvalidValue(f"the digest is neither sha-256 nor sha-512. {_FORM}")
    return frozenset(checksums)


def check_digests(expected: Iterable[Checksum], found: Mapping[str, Checksum]) -> None:
    """Raise InvalidValue (`wrong-checksum`) unless the file has all these checksums. `found` is by algorithm."""
    for checksum in expected:
        if found[checksum.algorithm] != checksum:
            reason = f"the file has the checksum {found[checksum.algorithm]}, not {checksum}. Nothing is changed"
            raise InvalidValue(reason, code="wrong-checksum")
