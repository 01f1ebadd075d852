"""A cleanup keeps what only a name in another encoding refers to."""

import asyncio
import os
import subprocess

import pytest

from tests.support.agents.daemon import configure, started
from tests.support.machine.store_files import put
from tests.support.waiting import eventually

UNUSED = "/head/files/unused"


@pytest.mark.release
@pytest.mark.programs("localedef")
@pytest.mark.parametrize(
    ("locale", "charset", "utf8_mode", "going"),
    [
        ("en_US", "ISO-8859-1", "0", set()),
        ("en_US", "UTF-8", "0", {"früher.img"}),
        ("C", "ISO-8859-1", "1", {"früher.img"}),
    ],
)
def test_only_in_a_utf8_locale_a_file_with_umlauts_is_unused(tmp_path, locale, charset, utf8_mode, going):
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

    with started(config, LOCPATH=str(tmp_path), LC_ALL=locale, PYTHONUTF8=utf8_mode) as daemon:
        assert daemon.heard() == {"READY": "1"}, daemon.log
        listing = asyncio.run(list_unused())
    assert {file["filename"] for file in listing["data"]} == {"old.img", *going}
    assert sum(f"locale is {charset}" in file["reason"] for file in listing["meta"]["kept"]) == (0 if going else 3)


@pytest.mark.release
@pytest.mark.programs("localedef")
def test_a_name_in_the_locale_s_encoding_is_kept_in_utf8_mode(tmp_path):
    """That mode is the default since Python 3.15. An earlier Python has read these bytes as `größe.img`."""
    subprocess.run(["localedef", "-i", "en_US", "-f", "ISO-8859-1", tmp_path / "en_US"], check=True)
    config = configure(tmp_path)
    config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    for name in ("live.img", os.fsdecode("größe.img".encode("latin-1")), "old.img"):
        put(tmp_path / "store", name)

    async def list_unused():
        for number, name in enumerate(("live.img", "größe.img")):
            await daemon.data("POST", "/images", {"name": f"i{number}", "content": {"filename": name}})
        return await eventually(lambda: daemon.answer("GET", UNUSED), lambda seen: "min_age" not in str(seen))

    with started(config, LOCPATH=str(tmp_path), LC_ALL="en_US", PYTHONUTF8="1") as daemon:
        assert daemon.heard() == {"READY": "1"}, daemon.log
        listing = asyncio.run(list_unused())
    assert [file["filename"] for file in listing["data"]] == ["old.img"]
