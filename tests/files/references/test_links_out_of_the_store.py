"""Of a file that a link of the store leads out to, a token learns nothing, and an operator only if it is gone."""

import json
import re

from tests.support.agents.local_head import LocalHead

SIZE = 7717
PATHS = ("images/usage", "images/unused", "images/holders", "head/files/missing", "head/files/references")


async def test_a_file_outside_the_store_is_not_described(tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (outside / "file").write_bytes(b"\0" * SIZE)
    async with LocalHead(tmp_path).running() as head:
        (head.store / "real").mkdir()
        (head.store / "real/file").write_bytes(b"\0" * 5)
        links = {"out": outside, "direct": outside / "file", "chain": "out", "real/up": "../out", "in": head.store}
        for name, target in links.items():
            (head.store / name).symlink_to(target)
        names = ["out/file", "out/none", "direct", "chain/file", "real/up/file", "out"]
        told = []
        for number, name in enumerate(names):
            content = {"filename": name, "size": 9000, "chksum": "sha256:" + "1" * 64}
            created = await head.answer("POST", "/images", {"name": f"i{number}", "content": content})
            assert ("is not in this head's file store" in str(created)) == (name == "out/none")
            told += [await head.answer("GET", f"/image/i{number}/content{end}", status=404) for end in ("", "/stat")]
        await head.answer("POST", "/images", {"name": "z", "content": {"filename": "in/real/file"}})

        sizes = [image["size"] for image in (await head.answer("GET", "/images/usage"))["data"]]
        assert sizes == [None] * len(names) + [5]
        missing = (await head.answer("GET", "/head/files/missing"))["data"]
        assert {file["filename"]: file["found"] for file in missing} == {"out/none": None}, "nodes may get the others"
        told += [await head.answer("GET", f"/{path}") for path in PATHS]
        verified = (await head.ctl("files", "verify", "--json")).stdout
        assert [file["filename"] for file in json.loads(verified)["files"] if file["state"] != "unchecked"] == [
            "out/none"
        ]
        findings = (await head.data("GET", "/head/doctor"))["findings"]
        assert not re.search(rf"\b{SIZE}\b(?<!\.{SIZE})", f"{told} {verified} {findings}")
