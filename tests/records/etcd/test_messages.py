"""Requests to etcd."""

import pytest

from agent.records.etcd.messages import prefix_end


@pytest.mark.parametrize(
    ("prefix", "end"), [(b"a/", b"a0"), (b"a\xff", b"b"), (b"\xff\xff", b"\0"), (b"", b"\0"), (b"ab\xff\xff", b"ac")]
)
def test_range_of_a_prefix_ends_after_its_last_key(prefix: bytes, end: bytes) -> None:
    assert prefix_end(prefix) == end
