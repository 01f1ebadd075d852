"""The journal tells a needed file that was lost from a new one."""

import pytest

from tests.copies.three_heads import three_heads
from tests.support.logs import log_lines


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("restarts", [False, True])
def test_only_a_second_fetch_is_a_warning(tmp_path, restarts):
    def sync():
        with log_lines() as lines:
            assert target.ctl("files", "sync", "--yes").returncode == 0
        return [(line["log_level"], line["event"]) for line in lines if line.get("filename") == "a.img"]

    with three_heads(tmp_path) as (source, target, _):
        (source.root / "a.img").write_bytes(b"image" + bytes(100))
        source.run(source.head.data("POST", "/images", {"name": "a", "content": {"filename": "a.img"}}))
        assert sync() == [("info", "File fetched")]
        (target.root / "a.img").unlink()
        if restarts:
            target.stop()
            target.start()
        assert sync() == [("warning", "Needed file had vanished"), ("info", "File fetched")]
