"""Whom a connection over TCP counts for."""

import pytest

from agent.web.connections.listener import address_origin


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("2001:db8:1:2::1", "2001:db8:1:2:ffff:ffff:ffff:ffff"),
        ("fe80::1%eth0", "fe80::2%eth0"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
    ],
)
def test_addresses_of_one_machine_have_one_origin(one: str, other: str) -> None:
    assert address_origin(one) == address_origin(other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("2001:db8:1:2::1", "2001:db8:1:3::1"),
        ("::ffff:192.0.2.1", "::ffff:192.0.2.2"),
        ("192.0.2.1", "192.0.2.2"),
        ("::1", "::ffff:127.0.0.1"),
        ("fe80::1%eth0", "fe80::1%eth1"),
    ],
)
def test_different_machines_have_different_origins(one: str, other: str) -> None:
    assert address_origin(one) != address_origin(other)
