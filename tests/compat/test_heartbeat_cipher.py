"""The records that carry heartbeats, and what an attacker in the network can do to them."""

from __future__ import annotations

import pytest

from agent.base.errors import BadRequest
from agent.compat.heartbeat_cipher import HeartbeatCipher, generate_key

KEY = bytes(range(32))
FRAMES = [b"first", b"", b"third" * 100]


def records(key: bytes = KEY) -> list[bytes]:
    return list(map(HeartbeatCipher(key).encrypt, FRAMES))


@pytest.mark.parametrize("size", [1, 4, 5, 27, 1000])
def test_records_may_arrive_in_any_pieces(size: int) -> None:
    data, receiver = b"".join(records()), HeartbeatCipher(KEY)
    pieces = [data[start : start + size] for start in range(0, len(data), size)]
    assert [frame for piece in pieces for frame in receiver.decrypt(piece)] == FRAMES


def test_the_format_does_not_change() -> None:
    """Heads with neighbouring versions must understand each other."""
    assert records()[0].hex() == "170303001573bfcd8f301251ca77548bcde576d7ded3de3fb5f9"


def test_equal_frames_give_different_records() -> None:
    sender = HeartbeatCipher(KEY)
    assert sender.encrypt(b"same") != sender.encrypt(b"same")


@pytest.mark.parametrize("number", [0, 2], ids=["repeated", "after a missing one"])
def test_a_record_out_of_order_is_refused(number: int) -> None:
    receiver = HeartbeatCipher(KEY)
    assert list(receiver.decrypt(records()[0])) == FRAMES[:1]
    with pytest.raises(BadRequest):
        next(receiver.decrypt(records()[number]))


def test_a_record_of_another_connection_is_refused() -> None:
    with pytest.raises(BadRequest, match="wrong key"):
        next(HeartbeatCipher(generate_key()).decrypt(records(generate_key())[0]))


def test_each_changed_bit_is_refused() -> None:
    record = records()[0]
    for bit in range(8 * len(record)):
        changed = (int.from_bytes(record) ^ 1 << bit).to_bytes(len(record))
        with pytest.raises(BadRequest):
            next(HeartbeatCipher(KEY).decrypt(changed + bytes(2**16)))


@pytest.mark.parametrize("key", [b"", KEY[:16]])
def test_a_short_key_is_refused(key: bytes) -> None:
    with pytest.raises(ValueError, match="32 bytes"):
        HeartbeatCipher(key)
