"""Health checks as people write them."""

import re
from pathlib import Path

import pytest

from agent.config import ConfigError, load


def check(lines):
    return load(Path("head-agent.ini"), {}, f"[head]\nuid = {'1' * 32}\n[check a]\n{lines}\n").checks["a"]


@pytest.mark.parametrize(
    ("line", "url"),
    [
        ("dns = DNS://localhost/head1.cluster.", "dns://localhost/head1.cluster."),
        ("dns = [::1]:5353/_ldap._tcp.cluster?type=srv", "dns://[::1]:5353/_ldap._tcp.cluster?type=srv"),
        ("dns = dns://localhost/fd00::1", "dns://localhost/fd00::1"),
        ("tftp = 10.0.0.1/efi/grubx64.efi  # the boot loader", "tftp://10.0.0.1/efi/grubx64.efi"),
        ('tftp = "tftp://head1:6969/Boot%20Files/a;mode=octet"', "tftp://head1:6969/Boot%20Files/a"),
        ("ntp = localhost", "ntp://localhost"),
        ("ntp = ntp://[::1]:123/", "ntp://[::1]:123"),
    ],
)
def test_a_target_becomes_a_url(line, url):
    assert check(line).url == url


@pytest.mark.parametrize(
    "text", ["200-299, 401", "2xx 401", "2XX,401,", "200 - 299; 401", "200\N{EN DASH}299,\n  401", "200 to 299, 401"]
)
def test_statuses_are_lists_and_ranges(text):
    assert check(f"http = http://a\nstatus = {text}").status == (range(200, 300), range(401, 402))


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ("dns = localhost", "it needs the server and a name to ask for"),
        ("dns = dns:///head1", "must be a URL such as dns://"),
        ("dns = dns://localhost/a..b", "must be a host name"),
        ("dns = dns://localhost/a?type=AXFR", "one of A, AAAA"),
        ("dns = dns://localhost:65536/a", "must be a URL"),
        ("dns = http://localhost/a", "must be a URL such as dns://"),
        ("tftp = tftp://localhost/", "it needs the server and a file to read"),
        ("tftp = tftp://localhost/a%00b", "must be a URL"),
        ("tcp = localhost..:80", "tcp: 'localhost..:80' is not allowed: each part of a host name"),
        ("http = http://.a/", "each part of a host name"),
        (f"dns = {'a' * 64}/b", "each part of a host name"),
        ("tftp = a..b/c", "each part of a host name"),
        ("ntp = .", "each part of a host name"),
        ("ntp = ::1", "needs brackets"),
        ("ntp = ntp://[:::]", "must be a URL"),
        ("ntp = ntp://localhost:0", "must be a URL"),
        ("ntp = a, b", "must be a URL"),
        ("ntp = a\ndns = a/b", "has both dns and ntp; must have one of"),
        ("ntp = a\nstatus = 200", "status: is set without http"),
        ("http = http://a\nstatus = 299-200", "runs backwards"),
        ("http = http://a\nstatus = 600", "must be statuses from 100 to 599"),
        ("http = http://a\nstatus =", "must be statuses from 100 to 599"),
    ],
)
def test_a_mistake_is_named(lines, error):
    with pytest.raises(ConfigError, match=re.escape(error)):
        check(lines)
