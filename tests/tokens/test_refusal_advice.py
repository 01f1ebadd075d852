"""A refused token gets the reason, and a command whose token the same request accepts."""

import aiohttp
import pytest

from tests.support.agents.local_head import LocalHead


async def list_images(head, token):
    async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {token}"}) as session:
        answer = await session.get(f"{head.url}/images", ssl=False)
        return answer.status, (await answer.json()).get("reason")


@pytest.mark.uid0
async def test_the_command_in_a_refusal_makes_a_token_that_works(tmp_path):
    async with LocalHead(tmp_path).running() as head:
        revoked = await head.make_token("HeadsRead")
        valid = await head.make_token("ImagesRead")
        await head.data("DELETE", f"/token/{revoked}")
        signed_otherwise = f"{valid.rpartition('.')[0]}.{revoked.rpartition('.')[2]}"
        for token, why in {
            revoked: "revoked",
            signed_otherwise: "new SSH host key",
            valid[:50]: "not complete",
        }.items():
            status, reason = await list_images(head, token)
            assert (status, why in reason) == (401, True), reason
            assert ("--lifespan DURATION" in reason) == (token != revoked)
            made = await head.ctl(*reason.partition("cw-headctl ")[2].replace("DURATION", "365d").split())
            assert await list_images(head, made.stdout.strip()) == (200, None)
