"""Names of files of the store as people type them."""

import pytest

from agent.files.typed_names import names_in_store


@pytest.mark.parametrize("typed", ["./a.iso", "@/store//a.iso", "@/link/a.iso", "@/store/isos/../a.iso"])
def test_each_path_of_a_file_gives_its_name(tmp_path, typed):
    (tmp_path / "store/isos").mkdir(parents=True)
    (tmp_path / "link").symlink_to("store")
    assert names_in_store([typed.replace("@", str(tmp_path))], tmp_path / "store") == ["a.iso"]


@pytest.mark.parametrize("typed", ["@/other/a.iso", "@/store/../a.iso", "/a\0/b", "/"])
def test_a_path_outside_the_store_stays(tmp_path, typed):
    name = typed.replace("@", str(tmp_path))
    assert names_in_store([name], tmp_path / "store") == [name]


def test_a_link_in_latin_1_is_followed(tmp_path):
    (tmp_path / "d\udce9p\udcf4t").symlink_to("store")
    assert names_in_store([rf"{tmp_path}/d\xe9p\xf4t/caf\xe9.iso"], tmp_path / "store") == [r"caf\xe9.iso"]
