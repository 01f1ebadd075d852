"""A head with images of its own joins with --force, and the cluster's timer runs a moment later."""

from dataclasses import replace

from tests.files.unused.ownership_site import clean_up, list_unmanaged, register, retire_upload, upload
from tests.support.agents.cluster_heads import LONG, cluster_heads
from tests.support.machine.store_files import put
from tests.support.waiting import wait_for


async def test_the_files_of_the_replaced_objects_stay(tmp_path):
    async with cluster_heads(tmp_path, 2) as (one, two):
        await one.form()
        put(two.store, "el9.img")
        await register(two, "el9", "el9.img")
        uploaded = await upload(two, "own")
        retired = await retire_upload(two)

        starts = two.starts
        await wait_for(lambda: one.records.has_quorum, seconds=LONG)
        await two.agent.cluster.membership.join(replace(await one.invitation(), force=True))
        await two.restarted(starts)
        await wait_for(lambda: two.records.has_quorum, seconds=LONG)

        two.set("files", min_age=0.0)
        assert await list_unmanaged(two) == {"el9.img", uploaded}
        assert await clean_up(two, "?force=1") == {retired}
