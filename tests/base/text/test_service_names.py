"""Names, aliases and patterns of services."""

import pytest

from agent.base.text.service_names import describe_unknown, find_units

_SERVICES = ("clusterware-dhcpd", "clusterware-ofed", "clusterware-w@1", "httpd", "php8.2-fpm", r"mnt\x2da")
NAMES = {f"{name}.service": f"{name}.service" for name in _SERVICES} | {"clusterware.service": "httpd.service"}


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("httpd.service", ["httpd"]),
        ("clusterware", ["httpd"]),
        ("php8.2-fpm", ["php8.2-fpm"]),
        ("clusterware*", ["clusterware-dhcpd", "clusterware-ofed", "clusterware-w@1"]),
        ("*@?.service", ["clusterware-w@1"]),
        ("[gh]ttpd", ["httpd"]),
        (r"mnt\x2d*", [r"mnt\x2da"]),
        ("httpd[", []),
        ("*" * 300, []),
        ("", []),
    ],
)
def test_a_name_means_these_units(name: str, found: list[str]) -> None:
    assert find_units(name, NAMES) == [f"{unit}.service" for unit in found]


@pytest.mark.parametrize(
    ("name", "nearest"),
    [
        ("clusterware-of", "clusterware-ofed"),
        ("dhcpd", "clusterware-dhcpd"),
        ("dhcp*", "clusterware-dhcpd"),
        ("clustreware-dhcpd", "clusterware-dhcpd"),
        ("HTTPD.service", "httpd"),
        ("clusterware-w@", "clusterware-w@1"),
        ("clusterware-nothing", None),
        ("sshd", None),
    ],
)
def test_only_a_similar_name_is_suggested(name: str, nearest: str | None) -> None:
    advice = f"Did you mean {nearest}?" if nearest else "To list the services: cw-headctl services"
    assert str(describe_unknown(name, NAMES)).endswith(advice)
