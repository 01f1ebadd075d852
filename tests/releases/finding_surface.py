"""What the IDs of findings are made of: the check, the subject and the cause, as far as the source spells them."""

import ast
from collections import ChainMap
from collections.abc import Iterator, Mapping
from pathlib import Path

VARIES = "*"
"""Stands for a value that only the running agent knows, such as the name of a service."""


def finding_lines(tree: Path) -> Iterator[str]:
    """Yield `check | subject | cause` for each call that makes a finding, and `cause WORD` for each in an enum."""
    modules = [ast.parse(path.read_text()) for path in sorted(tree.glob("agent/**/*.py"))]
    by_module = {module: _constants(module) for module in modules}
    shared = dict(ChainMap(*by_module.values()))
    for module, own in by_module.items():
        constants = shared | own
        for node in ast.walk(module):
            match node:
                case ast.Call(func=ast.Name() | ast.IfExp() | ast.Attribute(), args=[check, subject, _, *_]):
                    about = " | ".join("/".join(_values(part, constants)) for part in (check, subject))
                    for cause in (keyword.value for keyword in node.keywords if keyword.arg == "cause"):
                        yield from (f"{about} | {word}" for word in _values(cause, constants) if word != VARIES)
                case ast.ClassDef(name=name) if name.endswith("Cause"):
                    yield from (f"cause {word}" for word in _constants(node).values())


def _constants(scope: ast.AST) -> dict[str, str]:
    found = {}
    for node in ast.walk(scope):
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Constant(value=str(text))) if name.isupper():
                found[name] = text
    return found


def _values(node: ast.expr, constants: Mapping[str, str]) -> list[str]:
    match node:
        case ast.Constant(value=str(text)):
            return [text]
        case ast.Name(id=name) | ast.Attribute(attr=name) if name in constants:
            return [constants[name]]
        case ast.IfExp():
            return [*_values(node.body, constants), *_values(node.orelse, constants)]
        case _:
            return [VARIES]
