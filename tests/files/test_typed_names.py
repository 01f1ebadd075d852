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
