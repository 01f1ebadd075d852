"""msgspec must resolve the fields of each TypedDict on every supported Python."""

import ast
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from typing_extensions import is_typeddict

import agent

pytestmark = pytest.mark.release

PACKAGE = Path(agent.__file__).parent


def find_foreign_bases(path: Path) -> Iterator[str]:
    """Before Python 3.12, only the source shows the bases of a TypedDict."""
    module = import_module(".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__"))
    names = vars(module)
    if not any(map(is_typeddict, names.values())):
        return
    for node in ast.parse(path.read_text()).body:
        if isinstance(node, ast.ClassDef):
            for expression in map(ast.unparse, node.bases):
                base = eval(expression, names)
                if is_typeddict(base) and base.__module__ != module.__name__:
                    yield f"{module.__name__}.{node.name}({expression})"


def test_a_typed_dict_inherits_only_within_its_module() -> None:
    """Since Python 3.14, msgspec looks for the types of inherited fields in the module of the subclass."""
    assert [found for path in PACKAGE.rglob("*.py") for found in find_foreign_bases(path)] == []
