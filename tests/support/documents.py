"""Finds links, anchors and commands in documents and messages."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
DOCUMENTS = (*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md")))
MANUAL = "".join(document.read_text() for document in DOCUMENTS)
MESSAGES = (
    *sorted((ROOT / "agent").rglob("*.py")),
    *sorted((ROOT / "systemd").glob("*.catalog")),
    *sorted((ROOT / "packaging" / "prometheus").glob("*.yml")),
)
"""Files with messages for operators."""

_LINK = re.compile(r"(?<!!)\[[^\]\n]*\]\(([^)\s]+)\)")
_HEADING = re.compile(r"^#{1,6}\s+(.+?)\s*$", re.MULTILINE)
_FENCE = re.compile(r"^```.*?^```$", re.MULTILINE | re.DOTALL)
_CODE = re.compile(r"`([^`\n]+)`")
_AFTER_COLON = re.compile(r": (cw-headctl(?: [\w./=*-]*[\w*-](?:,\w+)*)+)")
"""A command in a message, such as `Run: cw-headctl doctor`."""
_INDENTED = re.compile(r"^(?: {4}|\t)")
_PROMPT = re.compile(r"^(?:[\w@-]+[#$]|[$#])\s+")


class Said(NamedTuple):
    """A piece of text, with its document and line."""

    document: Path
    line: int
    text: str

    @property
    def where(self) -> str:
        """File and line."""
        return f"{self.document.relative_to(ROOT)}:{self.line}"


def links(document: Path) -> Iterator[Said]:
    """Yield the targets of links, except web pages."""
    for number, line in enumerate(document.read_text().splitlines(), 1):
        for target in _LINK.findall(_CODE.sub("", line)):
            if not re.match(r"[a-z]+:", target):
                yield Said(document, number, target)


def anchors(document: Path) -> set[str]:
    """Return the anchors of the headings, as GitHub creates them."""
    return {_to_anchor(heading) for heading in _HEADING.findall(_FENCE.sub("", document.read_text()))}


def read_section(document: Path, anchor: str) -> str:
    """Return the text from the heading with this anchor to the next heading. Raises KeyError if there is none."""
    _, *parts = _HEADING.split(_FENCE.sub("", document.read_text()))
    return dict(zip(map(_to_anchor, parts[::2]), parts[1::2], strict=True))[anchor]


def _to_anchor(heading: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading).strip().lower().replace(" ", "-")


def code(document: Path) -> Iterator[Said]:
    """Yield every piece of code: lines of code blocks, and text in backticks."""
    joined = re.sub(r"\\\n\s*", lambda found: " ", document.read_text())
    fenced = False
    for number, line in enumerate(joined.splitlines(), 1):
        if line.startswith("```"):
            fenced = not fenced
        elif fenced or _INDENTED.match(line):
            yield Said(document, number, line.strip())
        else:
            for piece in _CODE.findall(line):
                yield Said(document, number, piece.strip())


def advice(source: Path) -> Iterator[Said]:
    """Yield the commands in a source file. Placeholders become X."""
    for number, line in enumerate(source.read_text().splitlines(), 1):
        if source.suffix == ".catalog" and _INDENTED.match(line):
            yield Said(source, number, line.strip())
        line = re.sub(r"\{[^}]*\}", "X", line)
        for piece in (*_CODE.findall(line), *_AFTER_COLON.findall(line)):
            yield Said(source, number, piece)


def commands(pieces: Iterator[Said], program: str) -> Iterator[tuple[Said, list[str]]]:
    """Yield the command lines of a program as words: `sudo X a b | grep c` gives ["X", "a", "b"]."""
    for said in pieces:
        text = _PROMPT.sub("", said.text)
        for part in re.split(r"\s(?:\|\|?|&&|>>?|2>|2>&1\)?|<)(?:\s|$)|\$\(|;\s", text):
            part = re.sub(r"^(?:sudo|exec|time|then|do)\s+|^[A-Z_]+=\S+\s+|^[a-z]+=\$\(", "", part.strip())
            if re.match(rf"{re.escape(program)}(\s|$)", part):
                yield said, words(part)


def words(text: str) -> list[str]:
    """Split a command line, without its comment."""
    try:
        return shlex.split(text.rstrip(")"), comments=True)
    except ValueError:  # An apostrophe, or a quotation with more than one line.
        return text.split()
