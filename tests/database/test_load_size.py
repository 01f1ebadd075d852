"""The limit of all objects applies to the result of a load, and not to each of its commits."""

from pathlib import Path

import msgspec
import pytest

from agent.base.errors import ContentTooLarge
from agent.database.load_plan import measure_objects
from agent.database.object_changes import read_objects
from agent.database.record_transfer import RecordTransfer
from agent.database.wire import FORMAT, SavedRecord, SavedRecords
from agent.records.change_checks import MAX_OBJECTS_SIZE, OBJECT_OVERHEAD
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.database.database_services import DatabaseServices, uid
from tests.database.test_record_transfer import SCHEMAS, document, image

pytestmark = pytest.mark.room

MIB = 2**20


def sized(number: int, size: int, filler: str = " ") -> SavedRecord:
    """An image that counts as `size` bytes. The numbers are also the order of a load."""
    name = f"i{number:02}"
    empty = len(msgspec.json.encode({"name": name, "x": ""})) + OBJECT_OVERHEAD
    return image(number, name, x=filler * (size - empty))


class Site:
    """A head with these objects, even if they are above the limit."""

    def __init__(self, directory: Path) -> None:
        self.services = services = DatabaseServices(directory)
        self.store = services.store
        self.transfer = RecordTransfer(self.store, SCHEMAS, services.backups, uid(99), services.clock)

    async def fill(self, *records: SavedRecord) -> None:
        puts = (Put(Kind(one.kind), one.uid, one.body, one.body["name"], is_size_checked=True) for one in records)
        await self.store.commit(*puts)

    async def size(self) -> int:
        return measure_objects(await read_objects(self.store))


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


async def test_a_load_beyond_the_limit_is_refused_before_anything_is_written(site: Site) -> None:
    await site.fill(sized(0, MAX_OBJECTS_SIZE - 2 * MIB))
    revision = site.store.revision
    saved = document(sized(1, MIB), sized(2, MIB + 1))
    for send in (site.transfer.plan, site.transfer.load):
        with pytest.raises(ContentTooLarge, match="cannot load the records"):
            await send(saved)
    assert site.store.revision == revision
    assert await site.services.backups.list_backups() == []
    assert len((await site.transfer.plan(document(sized(1, MIB), sized(2, MIB)))).steps) == 2


async def test_the_links_that_follow_a_rename_count(site: Site) -> None:
    await site.fill(image(1, "a"), image(2, "child", parent="a"))
    await site.fill(sized(0, MAX_OBJECTS_SIZE - await site.size()))
    with pytest.raises(ContentTooLarge):
        await site.transfer.plan(document(image(1, "b")))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("excess", [4 * MIB, 0])
async def test_a_load_that_shrinks_the_objects_passes_although_some_grow_first(site: Site, excess: int) -> None:
    await site.fill(sized(9, MAX_OBJECTS_SIZE + excess - 3 * MIB), sized(8, 3 * MIB))
    done = await site.transfer.load(document(sized(1, MIB), sized(2, MIB), sized(8, 1000)))
    assert done.written == 3
    assert await site.size() == MAX_OBJECTS_SIZE + excess - MIB + 1000


@pytest.mark.release
async def test_the_whole_document_of_a_site_above_the_limit_can_shrink_it(site: Site) -> None:
    records = [sized(number, MIB, ",") for number in range(20)]
    await site.fill(*records)
    saved = SavedRecords(format=FORMAT, version=1, records=[sized(0, 1000), *records[1:]])
    sent = await site.transfer.decode(msgspec.json.encode({"saved": saved}))
    assert (await site.transfer.load(sent.saved)).written == 1
