"""A listing raises unless the directory is missing, and the agent has no other kind where it matters."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

import agent
from agent.base.disks.listing import list_directories, list_entries

PACKAGE = Path(agent.__file__).parent
MAY_SKIP_ERRORS = {
    "ctl/host/pip_checks.py: _walk": "finds files with wrong modes. The start of the agent shows the others",
    "ctl/host/pip_files.py: _digest": "a wrong digest costs one restart",
    "ctl/host/selinux_advice.py: is_module_installed": "chooses advice, and only root may look",
    "ctl/host/storage_directories.py: _find_state_problems": "finds wrong owners, also without root",
    "ctl/host/storage_directories.py: is_new_store_with_files": "chooses advice",
}
"""The functions whose listings guard nothing, each with the reason."""


def test_entries_are_chosen_by_name_and_sorted(tmp_path: Path) -> None:
    for name in ("b.db", ".a.db", "c.DB"):
        (tmp_path / name).touch()
    for name in ("d.db", "lost+found"):
        (tmp_path / name).mkdir()
    assert [path.name for path in list_entries(tmp_path, "*.db")] == [".a.db", "b.db", "d.db"]
    assert list_directories(tmp_path) == [tmp_path / "d.db"]


def test_only_a_missing_directory_is_empty(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert list_entries(tmp_path / "missing") == list_entries(tmp_path / "file") == []
    with pytest.raises(OSError, match="symbolic links"):
        list_entries(tmp_path / "loop")
    with pytest.raises(OSError, match="symbolic links"):
        list_directories(tmp_path)


def hides_errors(call: ast.Call) -> bool:
    owner, _, name = ast.unparse(call.func).rpartition(".")
    if name in ("walk", "fwalk"):
        is_in_memory = owner.endswith("index") or owner in ("", "self")  # `StoreIndex`, and the tree of commands.
        return not is_in_memory and not any(keyword.arg in ("onerror", "on_error") for keyword in call.keywords)
    return name in ("glob", "iglob", "rglob")


def find_silent_listings(node: ast.AST, function: str = "") -> Iterator[str]:
    """Yield the function around each such call."""
    if isinstance(node, ast.Call) and hides_errors(node):
        yield function
    for child in ast.iter_child_nodes(node):
        is_function = isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef)
        yield from find_silent_listings(child, getattr(child, "name", "") if is_function else function)


@pytest.mark.release
def test_no_listing_that_guards_something_hides_errors() -> None:
    found = {
        f"{path.relative_to(PACKAGE)}: {function}"
        for path in PACKAGE.rglob("*.py")
        for function in find_silent_listings(ast.parse(path.read_text()))
    }
    assert found == set(MAY_SKIP_ERRORS), "use agent/base/disks/listing.py"
