"""A head for tests of who owns a file."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace

from agent.config.mode import Mode
from tests.support.agents.image_site import image_site
from tests.support.machine.store_files import put

UNUSED = "/head/files/unused"
REMOVE = "/head/files/remove"


def give_store_to_site(head):
    """The store becomes that of an installed head."""
    head.live.mode = replace(head.live.mode, own_store=Mode().own_store)


@asynccontextmanager
async def site_store(directory, live=4):
    """A head whose store is the site's, and has so many registered images."""
    async with image_site(directory) as head:
        give_store_to_site(head)
        for number in range(live):
            await head.add_image(f"live{number}")
        yield head


def set_clock_to_now(head):
    """A change of an object is dated by the real clock."""
    head.clock.move(time.time() - head.clock.now().timestamp())


async def scrub(head):
    """Do what the agent does after each change of the objects."""
    await head.agent.copies.scrubber.verify_new()


async def upload(head, name, content=b"hsqs\0new", verb="add"):
    """Upload the file of an image. Returns its name in the store."""
    source = str(put(head.directory, "source", content))
    done = await head.ctl("images", verb, name, *(["--content"] if verb == "set" else []), source)
    assert done.returncode == 0, done
    (record,) = (await head.data("GET", f"/image/{name}")).values()
    await scrub(head)
    return record["content"]["filename"]


async def register(head, name, filename, *, with_checksum=True):
    """Make a file of the store that of a new image."""
    if with_checksum:
        done = await head.ctl("images", "add", name, str(head.store / filename))
        assert done.returncode == 0, done
    else:
        await head.data("POST", "/images", {"name": name, "content": {"filename": filename}})
    await scrub(head)


async def delete(head, *names):
    for name in names:
        await head.data("DELETE", f"/image/{name}")
    await scrub(head)


async def retire_upload(head, name="old"):
    filename = await upload(head, name)
    await delete(head, name)
    return filename


async def list_unmanaged(head):
    return {file["filename"] for file in (await head.answer("GET", UNUSED))["meta"]["unmanaged"]["largest"]}


async def clean_up(head, query=""):
    """Return the files that a cleanup takes, which must be those that the list has."""
    listed = await head.unused()
    removed = {file["filename"] for file in await head.data("DELETE", UNUSED + query)}
    assert removed == listed
    return removed
