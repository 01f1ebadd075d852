"""Requests that programs for 674b54b send, to a real daemon."""

from __future__ import annotations

import pytest

from tests.support.agents.daemon import WITHOUT_SERVICES, configure, ready
from tests.support.keys.ssh import pair

pytestmark = pytest.mark.release

OTHER = "9" * 32
KEY = {"ssh_public": pair("ed25519", 9).public}
CONSTANTS = {"generation": 1, "edition": 0, "joined_with": []}
REFERENCES = "/head/files/references"


@pytest.fixture(scope="module")
def head(tmp_path_factory):
    with ready(configure(tmp_path_factory.mktemp("old"), number=1), program=WITHOUT_SERVICES) as one:
        yield one


@pytest.fixture
async def other(head):
    await head.data("POST", "/heads", {"uid": OTHER, **KEY})
    yield f"/head/{OTHER}"
    assert await head.data("DELETE", f"/head/{OTHER}?force=1") == OTHER


async def test_references_come_in_pages_of_names(head):
    for number, name in enumerate(("a.iso", "a/b.iso", "z.iso", "z.iso")):
        await head.data("POST", "/repos", {"name": f"r{number}", "iso": {"filename": name}})

    _, first = await head.ask("GET", f"{REFERENCES}?limit=2")

    assert (first["data"], first["meta"]) == (["a/b.iso", "a.iso"], {"files": 2})
    assert await head.data("GET", f"{REFERENCES}?after=a.iso") == ["z.iso"]
    assert await head.data("GET", f"{REFERENCES}?after=z.iso&limit=2") == []
    assert len([use["field"] for use in await head.data("GET", REFERENCES)]) == 4
    assert await head.data("POST", REFERENCES, {"filenames": ["z.iso", "other", "a.iso"]}) == ["a.iso", "z.iso"]


@pytest.mark.parametrize("limit", ["0", "10001", "-1", "x", "", "²", "9" * 5000])
async def test_a_wrong_limit_is_refused(head, limit):
    assert (await head.ask("GET", f"{REFERENCES}?limit={limit}"))[0] == 422


async def test_a_removal_by_name_has_kept_beside_data(head):
    (head.directory / "store/new").write_text("new")

    _, answer = await head.ask("POST", "/head/files/remove", {"filenames": ["new"]})

    assert [file["filename"] for file in answer["kept"]] == ["new"]


async def test_the_former_fields_of_a_head_can_be_read_and_sent_back(head, other):
    read = (await head.data("GET", other))[OTHER]

    _, answer = await head.ask("PUT", other, {**read, "description": "changed", "edition": 7})

    assert answer["data"][OTHER] == {**read, "description": "changed"}
    assert "peer_url" not in str(answer["meta"])
    assert CONSTANTS.items() <= read.items()
    assert CONSTANTS.items() <= (await head.heads())[head.uid].items()
    assert CONSTANTS.keys() <= (await head.data("GET", "/heads/meta")).keys()


async def test_peer_url_is_ignored_with_a_warning(head, other):
    await head.data("DELETE", other)

    for method, path in (("POST", "/heads"), ("PUT", other), ("PATCH", other)):
        _, answer = await head.ask(method, path, {"uid": OTHER, **KEY, "peer_url": "https://192.0.2.9:2380"})
        assert answer["meta"]["warnings"][1].startswith("peer_url is ignored")
        assert (await head.heads())[OTHER]["peer_url"] is None


async def test_a_check_counts_tombstones(head):
    assert (await head.data("GET", "/database/check"))["records"]["tombstone"] == 0
