"""A fetch leaves `[files] reserve` free. test_copies.py has the longer case, with a replaced file."""

from agent.config.values import DiskShare
from tests.copies.three_heads import three_heads


def test_a_file_that_would_use_the_reserve_is_not_fetched(tmp_path):
    with three_heads(tmp_path) as (source, target, _):
        (source.root / "a.img").write_bytes(b"image" + bytes(100))
        source.run(source.head.data("POST", "/images", {"name": "a", "content": {"filename": "a.img"}}))

        target.head.set("files", reserve=DiskShare(percent=100))
        assert "[files] reserve" in target.ctl("files", "sync", "--yes").stdout
        assert not (target.root / "a.img").exists()

        target.head.set("files", reserve=DiskShare())
        assert target.ctl("files", "sync", "--yes").returncode == 0
        assert (target.root / "a.img").exists()
