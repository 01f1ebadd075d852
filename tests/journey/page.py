"""A page of the manual, as the commands and the files that it prints."""

import re
import textwrap
from dataclasses import dataclass

from tests.support.documents import ROOT

_BLOCK = re.compile(r"(?ms)^ *```\w*\n(?P<fenced>.*?)^ *```$|(?<=\n\n)(?P<indented>(?: {4}[^\n]*\n|\n(?= {4}))+)")
_PROMPT = re.compile(r"(?P<head>head\d)?(?P<sign>[#$]) (?P<text>.*)", re.DOTALL)
_INLINE = re.compile(r"`((?:cw-headctl|systemctl|apt-get|ufw)\s[^`]*)`")


@dataclass(frozen=True)
class Command:
    """A command line, and who types it where."""

    text: str
    head: str | None = None
    """The head in its prompt."""
    is_for_operator: bool = False


class Page:
    """The commands of a page in their order, and its settings and files."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.text = (ROOT / "docs" / name).read_text()
        self.commands: list[Command] = []
        self.files: list[str] = []
        position = 0
        for block in _BLOCK.finditer(self.text):
            self._read_prose(self.text[position : block.start()])
            self._read_block(textwrap.dedent(block["fenced"] or block["indented"]))
            position = block.end()
        self._read_prose(self.text[position:])
        self._used: set[Command | str] = set()

    def command(self, words: str) -> Command:
        """Return the command that is these words, or else the first one that has them. Prefers one that has not run."""
        found = [command for command in self.commands if words in command.text]
        assert found, f"{self.name} has no command with {words!r}"
        command = min(found, key=lambda one: (one.text != words, one in self._used))
        self._used.add(command)
        return command

    def file(self, words: str) -> str:
        """Return the settings or the file with these words."""
        (text,) = (text for text in self.files if words in text)
        self._used.add(text)
        return text

    def says(self, words: str) -> bool:
        return words in " ".join(self.text.split())

    @property
    def unused(self) -> list[Command | str]:
        return [one for one in (*self.commands, *self.files) if one not in self._used]

    def _read_prose(self, text: str) -> None:
        self.commands += [Command(" ".join(found.split())) for found in _INLINE.findall(text)]

    def _read_block(self, text: str) -> None:
        """In a block with prompts, the other lines are output."""
        if text.startswith(("[", "#!")):
            self.files.append(text)
            return
        lines = re.findall(r"(?m)^(?:.*\\\n)*.+", text)
        prompts = [found for line in lines if (found := _PROMPT.fullmatch(line))]
        self.commands += [Command(found["text"], found["head"], found["sign"] == "$") for found in prompts]
        if not prompts:
            self.commands += map(Command, lines)
