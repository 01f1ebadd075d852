"""State files with content that the agent did not write."""

import re

import msgspec
import pytest

from agent.base.errors import Unavailable
from agent.base.state_file import JsonStateFile
from agent.copies.fetch.kept_files import ReplacedState
from agent.copies.holders.surveyor import SavedInventory
from agent.copies.local.copy_state import CopyReading
from agent.images.content.modification_dates import ModificationDates
from agent.images.usage.unused_ages import UnusedAge
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.machine.disks import DISKS


@pytest.mark.parametrize("content", [b'{"a":' + b"[" * 100_000, b'{"a":"\xff"}', b'{"a":NaN}'], ids=lambda x: x[:8])
async def test_a_file_that_cannot_be_decoded_is_named(tmp_path, content):
    path = tmp_path / "state.json"
    path.write_bytes(content)
    with pytest.raises(Unavailable, match=re.escape(f"cannot read {path}")):
        await JsonStateFile(DISKS, path).read()


async def test_text_that_is_not_utf8_is_saved_escaped(tmp_path):
    file = JsonStateFile(DISKS, tmp_path / "state.json")
    await file.write({"subject": "caf\udce9"})
    assert await file.read() == {"subject": "caf\\udce9"}


@pytest.mark.parametrize(
    ("shape", "valid", "absurd"),
    [
        (SavedInventory, {"digest": "", "inventory": {}, "as_of": "2026-01-01T00:00:00Z"}, {"as_of": as_of})
        for as_of in ("2026-01-01T00:00:00", "0001-01-01T00:00:00+01:00", "9999-12-31T23:59:59-01:00")
    ]
    + [
        (CopyReading, {"stamp": [1, 1, 1, 1], "checksum": None}, {"at": 1e300}),
        (CopyReading, {"stamp": [1, 1, 1, 1], "checksum": None}, {"stamp": [1, 1, 1, 10**400]}),
        (ReplacedState, {"history": {"field": ["a"]}}, {"history": {"field": []}}),
        (UnusedAge, {"seconds": 1, "traces": []}, {"seconds": 1e300}),
    ],
)
def test_an_absurd_value_counts_as_damage(shape, valid, absurd):
    msgspec.convert(valid, shape)
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert(valid | absurd, shape)


async def test_an_absurd_date_of_a_download_is_forgotten():
    state = MemoryState()
    state.content = {"/a": ["etag", 10**18]}
    assert await ModificationDates(state, StillClock()).look_up("/a", "etag", 5) == 5
