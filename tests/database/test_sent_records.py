"""A wrong load is refused without parsing all its records at once."""

from datetime import UTC, datetime

import pytest

from agent.base.errors import BadRequest, ContentTooLarge, InvalidValue
from agent.database.load_plan import plan_load
from agent.database.sent_records import MAX_OBJECT_BYTES, decode_load
from agent.database.wire import FORMAT
from agent.images.objects.schemas import REPOS
from tests.support.allocations import limit_allocations


def load_of(*bodies: bytes) -> bytes:
    records = b",".join(b'{"kind":"repo","uid":"%032d","body":%s}' % pair for pair in enumerate(bodies))
    return b'{"saved":{"format":"%s","version":1,"records":[%s]}}' % (FORMAT.encode(), records)


def repo_with_lists(count: int) -> bytes:
    return b'{"name":"r","urls":[' + b"[]," * count + b"[]]}"


def plan(raw: bytes) -> None:
    plan_load(decode_load(raw).saved, [], {REPOS.kind: REPOS}, datetime.now(UTC))


@pytest.mark.parametrize(
    ("size", "count", "error", "reason"),
    [
        (MAX_OBJECT_BYTES // 3, 1, InvalidValue, r"records\[0\].body: is larger than 1"),
        (MAX_OBJECT_BYTES // 4, 22, ContentTooLarge, "together they are larger than 16"),
        (500, 400, InvalidValue, r"records\[0\].body.urls\[0\]"),
    ],
)
def test_wrong_records_take_little_memory(size, count, error, reason):
    raw = load_of(*[repo_with_lists(size)] * count)
    with limit_allocations(8 * len(raw)), pytest.raises(error, match=reason):
        plan(raw)


def repo_with_unknown_lists(name: str, more: bytes = b"") -> bytes:
    return b'{"name":"%s",%s"x":[%s[]]}' % (name.encode(), more, b"[]," * 1000)


@pytest.mark.parametrize(
    ("last", "reason"),
    [
        (repo_with_unknown_lists("r0"), "the name 'r0' is taken"),
        (repo_with_lists(1), r"records\[100\].body.urls"),
        (repo_with_unknown_lists("r0", b'"name":"r0",'), "the name 'r0' is taken"),
    ],
    ids=["name", "field", "repeated field"],
)
def test_right_records_before_a_wrong_one_take_little_memory(last, reason):
    raw = load_of(*(repo_with_unknown_lists(f"r{number}") for number in range(100)), last)
    with limit_allocations(8 * len(raw)), pytest.raises(InvalidValue, match=reason):
        plan(raw)


def test_more_records_than_the_database_takes_are_refused():
    with pytest.raises(ContentTooLarge):
        decode_load(load_of(*[b"{}"] * 66_000))


def test_validation_ends_when_the_list_of_errors_is_full():
    with pytest.raises(InvalidValue, match="997 more"):
        plan(load_of(*[b"{}"] * 1500))


@pytest.mark.parametrize(
    ("body", "error", "reason"),
    [
        (b"[]", InvalidValue, r"saved.records\[0\].body: expected `object`, got `array`"),
        (b'{"name":1}', InvalidValue, r"records\[0\].body.name: expected `str`"),
        (b'{"name":"a","x":1e999}', InvalidValue, r"records\[0\].body: number out of range"),
        (b'{"name":"a","name":"b"}', BadRequest, "'name' twice"),
        (b'{"name":"a","x":{"y":[{"z":1}]},"x":{"y":[{"z":2}]}}', BadRequest, "'x' twice"),
        (b'{"name":"\xfc"}', BadRequest, "must be UTF-8"),
        (b'{"name":"a","x":"\\ud800 and more"}', BadRequest, "not JSON"),
        (b'{"a":' * 100_000 + b"1" + b"}" * 100_000, InvalidValue, "nested more than 64"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_wrong_body_of_a_record_is_explained(body, error, reason):
    with pytest.raises(error, match=reason):
        plan(load_of(body))
