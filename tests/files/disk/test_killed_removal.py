"""A removal in another process: killed, or by a user with few rights."""

import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

import pytest

from tests.files.disk.killing import kill_at_first_removal
from tests.files.disk.removal_process import run, start
from tests.support.machine.file_trees import present, write

pytestmark = pytest.mark.uid0

NOBODY = 65534
FILES = 2000


def _in_trash(root: Path) -> list[str]:
    return [unquote(entry.name) for slot in (root / ".trash").glob("[0-9]*") for entry in slot.iterdir()]


@pytest.mark.release
def test_a_killed_removal_loses_no_file(tmp_path: Path) -> None:
    root, references = tmp_path / "store", tmp_path / "references"
    names = {f"late/{n:05d}" if n % 2 else f"{n:05d}" for n in range(FILES)}
    write(root, names)
    kept = {f"{n:05d}" for n in range(0, FILES, 8)}
    os.mkfifo(pipe := tmp_path / "pipe")  # The process waits for its references until the kill is prepared.

    with start(root, pipe, "remove") as process, kill_at_first_removal(process.pid, root / "late"):
        pipe.write_text("\n".join(sorted(kept)))
        assert process.wait() == -signal.SIGKILL
    trashed = _in_trash(root)
    assert present(root) | set(trashed) == names
    assert present(root) & set(trashed) == set()
    assert len(trashed) < FILES - len(kept), "the removal ended before the kill"

    # An object refers to a removed file now. The next agent restores it, and a second removal does the rest.
    rescued = trashed[0]
    references.write_text("\n".join(sorted({*kept, rescued})))
    run(root, references, "tidy")
    assert rescued in present(root)
    answer = run(root, references, "remove")
    assert answer["kept"] == []
    assert present(root) == kept | {rescued}
    assert set(_in_trash(root)) == names - kept - {rescued}


@pytest.fixture
def shared() -> Iterator[Path]:
    """A store of root in which the group of `nobody` may remove files. Pytest's directories have the mode 0700."""
    with tempfile.TemporaryDirectory(prefix="files-") as place:
        Path(place).chmod(0o755)
        root = Path(place) / "store"
        write(root, ["referenced", "own", "roots", "secret", "closed/inner", "open/inner"])
        os.chown(root, 0, NOBODY)
        root.chmod(0o2775)
        os.chown(root / "own", NOBODY, NOBODY)
        (root.parent / "references").write_text("referenced")
        yield root


def test_without_the_right_to_leases_only_own_files_are_unused(shared: Path) -> None:
    answer = run(shared, shared.parent / "references", "unused", NOBODY)
    assert answer["unused"] == ["own"]
    assert "Permission denied" in answer["kept"]["roots"]


def test_a_read_only_store_is_a_problem(shared: Path) -> None:
    shared.chmod(0o755)
    answer = run(shared, shared.parent / "references", "problem", NOBODY)
    assert answer["error"] == "StoreUnusable"
    assert f"chmod g+ws {shared}" in answer["reason"]
