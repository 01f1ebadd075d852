"""Databases of the first release that the second one ignored: it started empty beside them, and was then used."""

from pathlib import Path

from agent.base.disks.disks import Disks
from agent.base.disks.listing import list_entries
from agent.base.errors import InvalidValue
from agent.compat import old_files
from agent.compat.object_import import add_objects, list_objects, read_objects
from agent.records.record_store import RecordStore


def find_ignored_databases(state: Path, configured: Path | None) -> list[Path]:
    """Return the old databases that were never imported. Blocks, and raises OSError.

    `configured` is `[database] path`.
    """
    paths = {path for path in list_entries(state) if ".before-" not in path.name and not path.name.startswith(".")}
    if configured is not None and not old_files.is_put_away(state, configured):
        paths.add(configured)
    return sorted(filter(old_files.is_old_database, paths))


async def take_over(disks: Disks, store: RecordStore, state: Path, path: Path, head_uid: str) -> None:
    """Add the objects of an old database if none of them is in use. Put it away when all of them are.

    Otherwise the operator has restored or recreated some, and only they know whether the others were deleted on
    purpose. Raises Unavailable, Conflict and OSError.
    """
    try:
        objects = await read_objects(disks, path)
    except InvalidValue:
        return  # It is damaged. The finding names it.
    present = await list_objects(store)
    uids, names = {(one.kind, one.uid) for one in present}, {(one.kind, one.name) for one in present}
    begun = state / ".adding"
    if not any((one.kind, one.uid) in uids or (one.kind, one.name) in names for one in objects):
        await disks.state.run(begun.write_text, str(path))
    if await disks.state.run(lambda: begun.exists() and begun.read_text() == str(path)):
        await add_objects(store, objects, path, head_uid)
    else:
        bodies = {(one.kind, one.uid): one.body for one in present}
        if any(bodies.get((one.kind, one.uid)) != one.body for one in objects):
            return
    files = old_files.database_files(path)
    if path.name.startswith("copy-"):
        files = [*(one for one in await disks.state.run(old_files.engine_files, state) if one != path), *files]
    for file in files:
        await disks.state.run(old_files.put_away, state, file)
    await disks.state.run(begun.unlink, missing_ok=True)
