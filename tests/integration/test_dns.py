"""Name lookups in threads of their own."""

from __future__ import annotations

import socket

import pytest

from agent.adapters.dns import start_lookup


def test_a_finished_lookup_is_not_reused() -> None:
    first = start_lookup("127.0.0.1", None)
    assert first.result(10)
    assert start_lookup("127.0.0.1", None) is not first


def test_a_failed_lookup_raises_its_error() -> None:
    with pytest.raises(socket.gaierror):
        start_lookup("no-address", None, flags=socket.AI_NUMERICHOST).result(10)
