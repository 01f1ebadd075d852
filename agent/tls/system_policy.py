"""Makes TLS contexts that follow the site's policy: /etc/ssl/openssl.cnf, or the crypto policies of RHEL.

A distribution builds its Python so that OpenSSL's configuration counts. Any other Python replaces the ciphers, the
security level and the oldest protocol by its own, and `ssl` cannot undo that. So ask the system's OpenSSL for them.
"""

import ctypes
import os
import ssl
from contextlib import suppress
from functools import cache
from typing import NamedTuple

_GET_MIN_PROTO_VERSION = 130
"""SSL_CTRL_GET_MIN_PROTO_VERSION of <openssl/ssl.h>."""
_TLS_1_3_PREFIX = "TLS_"
_UNUSABLE_CIPHER = "PSK-AES256-GCM-SHA384"
"""Stands for an empty list, which `ssl` refuses. It needs a pre-shared key, and the agent has none."""


class _Policy(NamedTuple):
    ciphers: list[str]
    security_level: int
    oldest_protocol: int


class PolicyContext(ssl.SSLContext):
    """The class of all contexts of the agent. Making the first one blocks."""

    def __init__(self, protocol: int) -> None:
        if policy := _read_policy():
            suites = [name for name in policy.ciphers if name.startswith(_TLS_1_3_PREFIX)]
            older = [name for name in policy.ciphers if name not in suites] or [_UNUSABLE_CIPHER]
            self.set_ciphers(":".join([*older, f"@SECLEVEL={policy.security_level}"]))
            self.set_ciphersuites(":".join(suites))
        oldest = policy.oldest_protocol if policy else self.minimum_version
        self.minimum_version = ssl.TLSVersion(max(oldest, ssl.TLSVersion.TLSv1_2))


def _load_openssl() -> ctypes.CDLL:
    """Return an OpenSSL that has read the site's configuration. Raises OSError."""
    # The one that the deb carries has. It must be the only one, because two cannot share the module for FIPS.
    if os.path.normpath(ssl.get_default_verify_paths().openssl_capath) == "/etc/ssl/certs":
        with suppress(OSError):
            return ctypes.CDLL("libssl-head-agent.so.3", os.RTLD_NOLOAD)
    # With DEEPBIND, it does not call an OpenSSL that is a part of the interpreter.
    return ctypes.CDLL("libssl.so.3", os.RTLD_DEEPBIND)


@cache
def _read_policy() -> _Policy | None:
    """Return what a new context of the system's OpenSSL has. None on a system without OpenSSL 3."""
    try:
        library = _load_openssl()
    except OSError:
        return None
    for name in ("TLS_method", "SSL_CTX_new", "SSL_CTX_get_ciphers", "OPENSSL_sk_value"):
        getattr(library, name).restype = ctypes.c_void_p
    library.SSL_CIPHER_get_name.restype = ctypes.c_char_p
    context = ctypes.c_void_p(library.SSL_CTX_new(ctypes.c_void_p(library.TLS_method())))
    if not context.value:
        raise ssl.SSLError("the system's OpenSSL cannot load its configuration")
    try:
        stack = ctypes.c_void_p(library.SSL_CTX_get_ciphers(context))
        ciphers = [library.OPENSSL_sk_value(stack, number) for number in range(library.OPENSSL_sk_num(stack))]
        return _Policy(
            [library.SSL_CIPHER_get_name(ctypes.c_void_p(cipher)).decode() for cipher in ciphers],
            library.SSL_CTX_get_security_level(context),
            library.SSL_CTX_ctrl(context, _GET_MIN_PROTO_VERSION, ctypes.c_long(0), None),
        )
    finally:
        library.SSL_CTX_free(context)
