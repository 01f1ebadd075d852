"""The platform describes a file by its checksum, without a `filename`, as the manual of ClusterWare 11 shows."""

import pytest

from tests.support.agents.local_head import LocalHead
from tests.support.agents.local_platform import local_platform
from tests.support.fakes.platform_server import from_objects
from tests.support.machine.store_files import put

ISO = "f" * 32


@pytest.fixture
def objects():
    return {
        "images": {"1" * 32: {"name": "node", "content": {"filename": "image"}}},
        "bootconfigs": {"2" * 32: {"name": "boot", "repo": "el7", "kernel": {"filename": "kernel"}}},
        "repos": {"3" * 32: {"name": "el7", "iso": {"chksum": "5" * 40, "size": 7}}},
    }


@pytest.fixture
async def platform_head(tmp_path, objects):
    async def respond(request):
        return from_objects(request, objects)

    async with local_platform(tmp_path, respond) as settings:
        head = LocalHead(tmp_path)
        keys = dict(line.split(" = ") for line in settings.splitlines())
        paths = {"platform_ca": tmp_path / "ca.pem", "platform_token": tmp_path / "token"}
        head.set("files", min_age=0.0, platform_url=keys["platform_url"], **paths)
        for name in ("image", "kernel", "old"):
            put(head.store, name, "12345")
        put(head.store, ISO, "1234567")
        async with head.built(), head.serving(tasks=[]):
            yield head


async def test_an_iso_without_a_filename_stays_and_the_cleanup_goes_on(platform_head):
    answer = await platform_head.answer("DELETE", "/head/files/unused")
    assert [file["filename"] for file in answer["data"]] == ["old"]
    assert {file["filename"]: file["reason"] for file in answer["meta"]["kept"]} == {
        ISO: "may be the file of repository el7, whose iso has a checksum but no filename"
    }
    await platform_head.agent.files.service.scan()  # The doctor waits for the first scan.
    findings = (await platform_head.data("GET", "/head/doctor"))["findings"]
    assert not [finding for finding in findings if "has no file" in finding["detail"]]


async def test_a_new_platform_keeps_nothing_for_its_repositories_once_that_is_confirmed(platform_head, objects):
    objects["repos"]["3" * 32] = {"name": "el7", "iso": None, "urls": ["http://mirror/el7"]}
    refusal = await platform_head.answer("GET", "/head/files/unused", status=503)
    assert "cw-headctl files accept-empty repos" in refusal["reason"]
    await platform_head.data("POST", "/head/files/accept-empty", {"kind": "repos"})
    assert await platform_head.unused() == {ISO, "old"}
