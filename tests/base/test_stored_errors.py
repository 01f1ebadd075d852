"""An error that is raised again and again would collect the frames of every request."""

import ast
import traceback
from pathlib import Path

import pytest

import agent
from agent.base.errors import RangeNotSatisfiable
from agent.records.sqlite.sqlite_errors import DatabaseDamaged
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS


async def test_the_traceback_of_a_damaged_database_does_not_grow(tmp_path):
    (tmp_path / "records.db").write_text("garbage " * 100)
    depths = set()
    async with SqliteStore.open(DISKS, tmp_path / "records.db") as store:
        for _ in range(3):
            with pytest.raises(DatabaseDamaged) as raised:
                await store.list_references()
            depths.add(len(traceback.extract_tb(raised.tb)))
    assert len(depths) == 1


def test_a_copy_has_the_class_and_the_fields():
    error = RangeNotSatisfiable(7)
    copy = error.copy()
    assert (type(copy), str(copy), vars(copy)) == (RangeNotSatisfiable, str(error), vars(error))


def is_stored(node):
    if isinstance(node, ast.BoolOp):
        return any(map(is_stored, node.values))
    return isinstance(node, ast.Attribute | ast.Subscript) and ast.unparse(node).startswith("self.")


def test_no_object_raises_an_error_that_it_stores():
    found = [
        f"{path}:{node.lineno}"
        for path in Path(agent.__file__).parent.rglob("*.py")
        if "raise self." in (source := path.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Raise) and is_stored(node.exc)
    ]
    assert not found, "raise its copy()"
