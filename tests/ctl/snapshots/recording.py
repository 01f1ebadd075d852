"""Command lines with the answers that real agents gave them, and their files in `recordings/`."""

import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

RECORDINGS = Path(__file__).parent / "recordings"
_TOKEN = re.compile(r"eyJ[\w-]+\.[\w-]+\.[\w-]+")


class Answer(Struct, omit_defaults=True):
    """The answer to one request. Without a `status`, the agent closed the connection."""

    request: str
    status: int = 0
    headers: dict[str, str] = {}
    envelope: Any = None
    text: str = ""
    """The body of a stream or a download."""


class Case(Struct, omit_defaults=True):
    """One command line, and everything else on which its output depends."""

    command: str
    typed: str | None = None
    """What the operator types. With it, standard input is a terminal."""
    stdin: str = ""
    files: dict[str, str] = {}
    """The contents of the working directory, which also has the socket."""
    is_root: bool = True
    term: str = "dumb"
    columns: int = 80
    """Output that names the working directory needs enough to wrap no line: the length of that path varies."""
    interrupted: bool = False
    """The operator presses Ctrl-C when the command first sleeps."""
    varies: str = ""
    """A pattern for output that depends on the machine or the version."""
    time: float = 0.0
    answers: list[Answer] = []


def read_cases(path: Path) -> list[Case]:
    """Read a recording."""
    return msgspec.json.decode(path.read_bytes(), type=list[Case])


def write_cases(path: Path, cases: Iterable[Case]) -> None:
    """Write a recording, with a line for each command and each answer. Tokens are replaced."""
    entries = []
    for case in cases:
        fields = msgspec.to_builtins(case)
        answers = ",".join(f"\n  {json.dumps(one, separators=(',', ':'))}" for one in fields.pop("answers", []))
        entries.append(f'{json.dumps(fields).removesuffix("}")}, "answers": [{answers}]}}')
    text = _TOKEN.sub("header.claims.signature", ",\n".join(entries))
    assert "PRIVATE KEY" not in text
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"[\n{text}\n]\n")
