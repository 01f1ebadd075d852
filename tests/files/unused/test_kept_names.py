"""A cleanup keeps what only a name in another encoding refers to."""

from __future__ import annotations

import asyncio
import subprocess

import pytest

from tests.support.agents.daemon import configure, started
from tests.support.machine.store_files import put
from tests.support.waiting import eventually

UNUSED = "/head/files/unused"


@pytest.mark.release
@pytest.mark.programs("localedef")
@pytest.mark.parametrize(("charset", "going"), [("ISO-8859-1", set()), ("UTF-8", {"früher.img"})])
def test_only_in_a_utf8_locale_a_file_with_umlauts_is_unused(tmp_path, charset, going):
    subprocess.run(["localedef", "-i", "en_US", "-f", charset, tmp_path / "en_US"], check=True)
    config = configure(tmp_path)
    config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    for name in ("live.img", "größe.img", "früher.img", "v2.img", "old.img"):
        put(tmp_path / "store", name)
    (tmp_path / "store/neueste-größe.img").symlink_to("v2.img")

    async def list_unused():
        for number, name in enumerate(("live.img", "größe.img", "neueste-größe.img")):
            await daemon.data("POST", "/images", {"name": f"i{number}", "content": {"filename": name}})
        return await eventually(lambda: daemon.answer("GET", UNUSED), lambda seen: "min_age" not in str(seen))

    with started(config, LOCPATH=str(tmp_path), LC_ALL="en_US", PYTHONUTF8="0") as daemon:
        assert daemon.heard() == {"READY": "1"}, daemon.log
        listing = asyncio.run(list_unused())
    assert {file["filename"] for file in listing["data"]} == {"old.img", *going}
    assert sum("iso8859-1" in file["reason"] for file in listing["meta"]["kept"]) == (0 if going else 3)
