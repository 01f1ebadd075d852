"""Three laws, on generated sequences of changes, refusals, rollbacks, prunes and cleanups on two heads.

No image that a head serves is listed as unused, and a plain rollback never goes to a version that a head has refused.
A version without an obstacle can be reached.
The oracle reads the links in the boot directories, and knows which files and command lines cannot boot.
"""

import asyncio
import tempfile
from pathlib import Path

import pytest
from hypothesis import example, given, seed, settings
from hypothesis import strategies as st

from agent.records.record import Kind
from tests.support.agents.boot_site import COMPUTE, BootSite, boot_sites
from tests.support.examples import scale_examples
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.older_head import change_as_0_17_0

BAD_CMDLINE = "a && b"
BUILDS = st.sampled_from(["whole", "torn", "whole on one head", "torn on one head"])
NUMBERS = st.integers(0, 11)
STEPS = st.one_of(
    st.tuples(st.sampled_from(["roll_out", "roll_out_as_0_17_0", "replace_content", "set_kernel"]), BUILDS),
    st.tuples(st.just("set_cmdline"), st.sampled_from(["", "quiet", BAD_CMDLINE])),
    st.tuples(st.sampled_from(["set_image", "roll_back_to", "remove_image"]), NUMBERS),
    st.tuples(st.sampled_from(["prune", "clean_up", "restart"]), NUMBERS),
    st.tuples(st.just("roll_back"), NUMBERS),
)


class Operator:
    """Each step is a method. A request may be refused: only the law must hold."""

    def __init__(self, sites: list[BootSite]) -> None:
        self.sites = sites
        self.records = sites[0].records
        self.builds = 0
        self.checks = 0
        self.obstacles = set()
        self.refused: set[tuple[str | None, str]] = set()
        self.served: dict[str, str] = {}
        """The file of each image that the heads served after the last step, by its uid."""

    async def roll_out(self, build):
        await self.send(0, "PATCH", COMPUTE, {"image": await self.add_image(build)})

    async def roll_out_as_0_17_0(self, build):
        await change_as_0_17_0(self.records, "compute", image=await self.add_image(build))

    async def replace_content(self, build):
        image = (await self.records.get_by_name(Kind.BOOTCONFIG, "compute")).body["image"]
        await self.send(0, "PATCH", f"/image/{image}", {"content": {"filename": self.write(build)}})

    async def set_kernel(self, build):
        await self.send(0, "PATCH", COMPUTE, {"kernel": {"filename": self.write(build.replace("torn", "whole"))}})

    async def set_cmdline(self, cmdline):
        await self.send(1, "PATCH", COMPUTE, {"cmdline": cmdline})

    async def set_image(self, number):
        await self.send(number, "PATCH", COMPUTE, {"image": await self.pick_image(number)})

    async def remove_image(self, number):
        await self.send(number, "DELETE", f"/image/{await self.pick_image(number)}")

    async def roll_back_to(self, number):
        await self.send(number, "POST", f"{COMPUTE}/rollback?to={number}")

    async def roll_back(self, number):
        if await self.send(number, "POST", f"{COMPUTE}/rollback"):
            assert await self.read_asked() not in self.refused

    async def prune(self, number):
        assert await self.send(number, "POST", "/images/prune", {"older_than": 0})
        for uid in self.served:
            assert await self.records.get(Kind.IMAGE, uid)

    async def clean_up(self, number):
        for site in self.sites:
            site.clock.move(86400)
        assert await self.send(number, "DELETE", "/head/files/unused?force=1")
        await self.send(number, "DELETE", "/head/files/trash")

    async def restart(self, number):
        await self.sites[number % 2].restart()

    async def check(self):
        for site in self.sites:
            await site.settle()
        filename, cmdline = await self.read_asked()
        is_present = filename and any((site.store / filename).exists() for site in self.sites)
        if cmdline == BAD_CMDLINE or (is_present and filename.startswith("torn")):
            self.refused.add((filename, cmdline))
        files = {site.read_served() for site in self.sites}
        images = {one.uid: one.body["content"]["filename"] for one in await self.records.list_records(Kind.IMAGE)}
        self.served = {uid: filename for uid, filename in images.items() if filename in files}
        for site in self.sites:
            assert not self.served.keys() & {image["uid"] for image in await site.data("GET", "/images/unused")}
        self.checks += 1
        site = self.sites[self.checks % 2]
        for number, obstacle in await site.list_history("number", "obstacle"):
            _, envelope = await site.ask("POST", f"{COMPUTE}/rollback?to={number}&dry_run=1")
            assert envelope.get("code") == obstacle, envelope
            self.obstacles.add(obstacle)

    async def send(self, number, method, path, body=None):
        status, envelope = await self.sites[number % 2].ask(method, path, body)
        assert status < 500, envelope
        return status < 400

    async def read_asked(self):
        body = (await self.records.get_by_name(Kind.BOOTCONFIG, "compute")).body
        image = await self.records.get(Kind.IMAGE, body["image"])
        return image.body["content"]["filename"] if image else None, body.get("cmdline") or ""

    async def pick_image(self, number):
        names = await self.sites[0].image_names() or ["none"]
        return names[number % len(names)]

    async def add_image(self, build):
        filename = self.write(build)
        return await self.sites[0].add_image(f"build{self.builds}", content={"filename": filename})

    def write(self, build):
        self.builds += 1
        filename = f"{build.split()[0]}{self.builds}.img"
        for site in self.sites[1:] if build.endswith("one head") else self.sites:
            site.write_squashfs(filename, is_torn=build.startswith("torn"))
        return filename


async def play(directory, steps):
    async with boot_sites(directory, 2, InterleavedStore(backend="etcd")) as sites:
        operator = Operator(sites)
        for name, argument in steps:
            await getattr(operator, name)(argument)
            await operator.check()
    return operator


async def test_the_law_holds_for_a_refusal_a_prune_and_a_rollback(tmp_path):
    await play(tmp_path, [("roll_out", "torn"), ("prune", 0), ("set_cmdline", "quiet"), ("roll_back", 1)])


@pytest.mark.release
async def test_the_law_holds_for_a_kernel_that_a_cleanup_has_taken(tmp_path):
    steps = [("set_kernel", "whole"), ("set_kernel", "whole"), ("clean_up", 0), ("clean_up", 1), ("clean_up", 0)]
    assert "file-gone" in (await play(tmp_path, steps)).obstacles


@pytest.mark.release
@seed(1)
@settings(max_examples=scale_examples(10), deadline=None)
@given(st.lists(STEPS, min_size=4, max_size=14))
@example([("roll_out", "torn"), ("prune", 0), ("roll_out", "whole on one head"), ("prune", 1), ("roll_back", 0)])
@example([("roll_out", "torn on one head"), ("restart", 1), ("roll_out_as_0_17_0", "whole"), ("roll_back", 0)])
def test_no_served_image_is_unused_and_no_plain_rollback_reaches_a_refused_version(steps):
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(play(Path(directory), steps))
