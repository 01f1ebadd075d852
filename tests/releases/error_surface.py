"""The error codes of a source tree. Each value of a `code` is traced back to the literals that it can have."""

import ast
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

_TARGETS = ("code", "default_code")
Function = ast.FunctionDef | ast.AsyncFunctionDef


class ErrorCodes(NamedTuple):
    """`untraced` has the places of values whose origin is not known. They may hide further codes."""

    words: set[str]
    untraced: list[str]


def find_error_codes(tree: Path) -> ErrorCodes:
    """Return the words that reach a keyword, a key or an attribute with the name `code` or `default_code`."""
    source = _Source(tree)
    found = ErrorCodes(set(), [])
    pending = list(source.codes)
    seen = set()
    while pending:
        value = pending.pop()
        if value in seen:
            continue
        seen.add(value)
        if isinstance(value, ast.Constant):
            if value.value and isinstance(value.value, str):
                found.words.add(value.value)
        elif origins := source.find_origins(value):
            pending += origins
        elif not _is_passed_on(value):
            found.untraced.append(f"{source.locate(value)}: {ast.unparse(value)}")
    return found


def _is_passed_on(value: ast.expr) -> bool:
    """Return whether a value is the code of another error or answer, or the description of that field."""
    return isinstance(value, ast.Dict) or (isinstance(value, ast.Attribute) and value.attr in _TARGETS)


class _Source:
    """The modules of the agent, without its client. Functions and constants are matched by their names alone."""

    def __init__(self, tree: Path) -> None:
        self.codes: list[ast.expr] = []
        self._paths: dict[ast.AST, Path] = {}
        self._parents: dict[ast.AST, ast.AST] = {}
        self._assigned: dict[str, list[ast.expr]] = defaultdict(list)
        self._calls: dict[str, list[ast.Call]] = defaultdict(list)
        for path in {*tree.glob("agent/**/*.py")} - {*tree.glob("agent/ctl/**/*.py")}:
            module = ast.parse(path.read_text())
            self._paths[module] = path.relative_to(tree)
            for node in ast.walk(module):
                self._parents |= dict.fromkeys(ast.iter_child_nodes(node), node)
                self._index(node)

    def _index(self, node: ast.AST) -> None:
        match node:
            case ast.keyword(arg="code"):
                self.codes.append(node.value)
            case ast.Dict():
                pairs = zip(node.keys, node.values, strict=True)
                self.codes += [value for key, value in pairs if isinstance(key, ast.Constant) and key.value == "code"]
            case ast.Assign(targets=[target], value=value) | ast.AnnAssign(target=target, value=ast.expr() as value):
                self._assigned[_name(target)].append(value)
                is_local = isinstance(target, ast.Name) and not isinstance(self._parents[node], ast.ClassDef)
                if _name(target) in _TARGETS and not is_local:
                    self.codes.append(value)
            case ast.Call(func=ast.Name(id="partial"), args=[function, *arguments]):
                self._calls[_name(function)].append(ast.Call(function, arguments, node.keywords))
            case ast.Call():
                self._calls[_name(node.func)].append(node)

    def locate(self, value: ast.expr) -> str:
        *_, module = self._enclosing(value)
        return f"{self._paths[module]}:{value.lineno}"

    def find_origins(self, value: ast.expr) -> list[ast.expr]:
        """Return the expressions whose value this one can have."""
        match value:
            case ast.IfExp():
                return [value.body, value.orelse]
            case ast.BoolOp():
                return value.values
            case ast.Name(id=name) | ast.Attribute(attr=name) if name.isupper():
                return self._assigned[name]
            case ast.Name(id=name):
                functions = [node for node in self._enclosing(value) if isinstance(node, Function)]
                assigned = [origin for origin in self._assigned[name] if {*functions} & {*self._enclosing(origin)}]
                return assigned + [origin for function in functions for origin in self._arguments(function, name)]
        return []

    def _arguments(self, function: Function, name: str) -> Iterator[ast.expr]:
        """Yield the default of a parameter, and what the calls pass to it."""
        signature = function.args
        positional = [one.arg for one in (*signature.posonlyargs, *signature.args) if one.arg not in ("self", "cls")]
        defaults = dict(zip(reversed(positional), reversed(signature.defaults), strict=False))
        defaults |= zip((one.arg for one in signature.kwonlyargs), signature.kw_defaults, strict=True)
        if name not in positional and name not in defaults:
            return
        if default := defaults.get(name):
            yield default
        called = self._parents[function].name if function.name == "__init__" else function.name
        for call in self._calls[called]:
            passed = dict(zip(positional, call.args, strict=False)) | {one.arg: one.value for one in call.keywords}
            if name in passed:
                yield passed[name]

    def _enclosing(self, node: ast.AST) -> Iterator[ast.AST]:
        while node in self._parents:
            node = self._parents[node]
            yield node


def _name(node: ast.expr) -> str:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(value=str(name))):
            return name
    return ""
