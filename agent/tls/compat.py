"""Recognizes the CA of the first release, whose key all heads of a cluster had."""

import re

from agent.tls.ca_certificates import parse_cas

_NAME = re.compile(r"CN=clusterware [0-9a-f]{32} [0-9a-f]{8}")
"""It has the id of the cluster. A head's own CA is named `clusterware head UID ...`."""


def is_shared_ca(ca_pem: str | None) -> bool:
    """Return whether the first release has made one of these CAs."""
    return any(_NAME.fullmatch(ca.subject.rfc4514_string()) for ca in parse_cas(ca_pem or ""))
