"""The values of health checks: URLs for DNS, TFTP and NTP, and lists of HTTP statuses."""

import ipaddress
import re
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

from agent.base.text.forms import FormError, split_list
from agent.config.values import HOST, ValueType, check_server

DNS_TYPES = ("A", "AAAA", "CNAME", "MX", "NS", "PTR", "SOA", "SRV", "TXT")
_MAX_FILE_NAME = 400
"""Bytes. A request of TFTP has at most 512, with its options (RFC 2347)."""


def dns_question(url: SplitResult) -> tuple[str, str]:
    """Return the name and the type of record that a dns URL asks for. An address stands for its reverse name."""
    name, kind = url.path.strip("/"), url.query.upper().removeprefix("TYPE=")
    try:
        return ipaddress.ip_address(name.strip("[]")).reverse_pointer, kind or "PTR"
    except ValueError:
        return name, kind or "A"


def tftp_file(url: SplitResult) -> bytes:
    """Return the name of the file in a tftp URL (RFC 3617)."""
    return unquote_to_bytes(url.path.removeprefix("/"))


def _split_url(text: str, scheme: str) -> SplitResult:
    """Split a URL, whose scheme may be left out. Raises ValueError."""
    given, separator, rest = text.rpartition("://")
    if separator and given.lower() != scheme:
        raise ValueError
    server, slash, path = rest.partition("/")
    if server.count(":") > 1 and not server.startswith("["):
        raise FormError("an IPv6 address needs brackets, as in [::1]")
    url = urlsplit(f"{scheme}://{server}{slash}{path}")
    if not re.fullmatch(rf"{HOST}(:\d+)?", server) or "#" in path or not path.isprintable():
        raise ValueError
    check_server(url)
    return url


def _parse_dns_url(text: str) -> str:
    url = _split_url(text, "dns")
    name, kind = dns_question(url)
    if not name:
        raise FormError("it needs the server and a name to ask for, as in dns://localhost/head1.cluster")
    if len(name) > 253 or not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?", name, re.ASCII):
        raise FormError("the name must be a host name such as head1.cluster, or an address")
    if kind not in DNS_TYPES:
        raise FormError(f"after the name, only ?type= can follow, with one of {', '.join(DNS_TYPES)}")
    return url.geturl()


def _parse_tftp_url(text: str) -> str:
    url = _split_url(text.removesuffix(";mode=octet"), "tftp")
    name = tftp_file(url)
    if not name or name.endswith(b"/"):
        raise FormError("it needs the server and a file to read, as in tftp://localhost/pxelinux.0")
    if url.query or b"\0" in name or len(name) > _MAX_FILE_NAME:
        raise ValueError
    return url.geturl()


def _parse_ntp_url(text: str) -> str:
    url = _split_url(text.removesuffix("/"), "ntp")
    if url.path:
        raise ValueError
    return url.geturl()


def _parse_statuses(text: str) -> tuple[range, ...]:
    items = split_list(re.sub(r"\s*(?:-|\N{EN DASH}|\.\.|\bto\b)\s*", "-", text.lower()))
    if not items:
        raise ValueError
    return tuple(dict.fromkeys(map(_parse_status_range, items)))


def _parse_status_range(text: str) -> range:
    found = re.fullmatch(r"([1-5]\d\d)(?:-([1-5]\d\d))?", re.sub(r"^(\d)xx$", r"\g<1>00-\g<1>99", text), re.ASCII)
    if not found:
        raise ValueError
    low, high = int(found[1]), int(found[2] or found[1])
    if low > high:
        raise FormError(f"the range {low}-{high} runs backwards")
    return range(low, high + 1)


def _format_statuses(statuses: tuple[range, ...]) -> str:
    return ", ".join(f"{one[0]}-{one[-1]}" if len(one) > 1 else str(one[0]) for one in statuses)


DNS_URL: ValueType[str] = ValueType(
    "a URL such as dns://localhost/head1.cluster or dns://[::1]:53/cluster?type=SOA, or nothing",
    lambda text: text and _parse_dns_url(text),
)
TFTP_URL: ValueType[str] = ValueType(
    "a URL such as tftp://localhost/pxelinux.0, or nothing", lambda text: text and _parse_tftp_url(text)
)
NTP_URL: ValueType[str] = ValueType(
    "a URL such as ntp://localhost or ntp://[::1]:123, or nothing", lambda text: text and _parse_ntp_url(text)
)
HTTP_STATUSES: ValueType[tuple[range, ...]] = ValueType(
    "statuses from 100 to 599 such as 200, 401-403 or 2xx, separated by commas",
    _parse_statuses,
    _format_statuses,
    is_list=True,
)
