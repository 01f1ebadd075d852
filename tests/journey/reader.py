"""An administrator who follows the manual, and looks at the heads after each page."""

import contextlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence

from tests.journey.page import Page
from tests.journey.shell import OPERATOR, log_out, type_command
from tests.support.heads import Head
from tests.support.heads.head import CONFIG, wait_for

SECONDS = 90.0
"""That a busy machine may take for anything."""
_WATCHED = re.compile(r"clusterware|cw-headctl|nginx|dnsmasq")
"""The units and programs whose warnings count. Others are about the container."""
_SOURCES = ("_SYSTEMD_UNIT", "UNIT", "SYSLOG_IDENTIFIER")
_TROUBLESHOOTING = ("how-to/troubleshoot.md", "reference/messages.md")
"""Where she looks up a warning that her page does not explain."""


class Reader:
    """Types the commands of one page after the other. `faults` has what went wrong: she goes on."""

    def __init__(self, heads: Sequence[Head]) -> None:
        self.heads = {head.name: head for head in heads}
        self.installed: list[Head] = []
        """The heads that must be well after a page."""
        self.faults: list[str] = []
        self._explained: list[re.Pattern[str]] = []
        self._seen: set[str] = set()
        self._task = ""

    @contextlib.contextmanager
    def reads(self, name: str) -> Iterator[Page]:
        """Follow a page. Afterwards all of it was used, `status` is well, and the manual explains each warning."""
        with self.works(name):
            self.page = Page(name)
            yield self.page
            for unused in self.page.unused:
                self.note(f"not followed: {unused}")

    @contextlib.contextmanager
    def works(self, task: str) -> Iterator[None]:
        """Afterwards `status` is well, and the journal has no warning but those that she expects meanwhile."""
        print(f"\n=== {task}")
        self._task = task
        self._explained = []
        yield
        self.looks_at_the_heads()
        for head in self.installed:
            log_out(head)

    def looks_at_the_heads(self) -> None:
        """Wait until `status` is well on each head, and read the new warnings of its journal."""
        for head in self.installed:
            try:
                wait_for(lambda head=head: _is_well(head), "a good status", SECONDS, 1)
            except TimeoutError:
                self.note(type_command(head, "cw-headctl status").screen)
            for warning in self._read_warnings(head):
                if not any(pattern.search(warning) for pattern in self._explained):
                    self.note(warning)

    def types(
        self, words: str, on: Head | None = None, *, status: int = 0, own: Mapping[str, str] | None = None
    ) -> str:
        """Type the page's command with these words, on the head of its prompt or head1. Returns the screen.

        `own` has her values for those of the example, such as an ID.
        """
        command = self.page.command(words)
        text = command.text
        for example, value in (own or {}).items():
            assert example in text, f"{text} has no {example}"
            text = text.replace(example, value)
        head = on or self.heads[command.head or "head1"]
        return self.runs(text, head, status=status, user=OPERATOR if command.is_for_operator else "root")

    def runs(self, command: str, on: Head, *, status: int = 0, user: str = "root") -> str:
        """Type a command that the page describes, or that another command has printed."""
        typed = type_command(on, command, user)
        print(f"{user}@{on.name}: {command}\n{typed.screen[-3000:]}", flush=True)
        assert "Traceback" not in typed.screen
        if typed.status != status:
            self.note(f"{on.name}: exit {typed.status}: {command}\n{typed.screen[-1500:]}")
        return typed.screen

    def skips(self, *commands: str, because: str) -> None:
        for words in commands:
            print(f"skipped, because {because}: {self.page.command(words).text}")

    def expects(self, warning: str, *, because: str) -> None:
        """Accept the warnings that match a pattern. Her page or a troubleshooting page must say `because`."""
        pages = [self.page, *map(Page, _TROUBLESHOOTING)]
        assert any(page.says(because) for page in pages), f"none of {[page.name for page in pages]} says: {because}"
        self._explained.append(re.compile(warning))

    def edits(self, head: Head, settings: str) -> None:
        """Put settings into the configuration: below the header of their section, or else at the end."""
        text = head.path(CONFIG).read_text()
        for section in settings.strip().split("\n\n"):
            header = section.partition("\n")[0]
            if f"\n{header}\n" in text:
                text = text.replace(f"\n{header}\n", f"\n{section}\n")
            else:
                text += f"\n{section}\n"
        head.path(CONFIG).write_text(text)

    def note(self, fault: str) -> None:
        print(f"FAULT {fault}")
        self.faults.append(f"{self._task}: {fault}")

    def _read_warnings(self, head: Head) -> list[str]:
        head.run("journalctl", "--sync")
        lines = head.run("journalctl", "--merge", "--priority=warning", "--all", "--output=json").stdout.splitlines()
        entries = [entry for entry in map(json.loads, lines) if entry["__CURSOR"] not in self._seen]
        self._seen |= {entry["__CURSOR"] for entry in entries}
        ours = (entry for entry in entries if any(_WATCHED.search(str(entry.get(key))) for key in _SOURCES))
        return [f"{head.name}: {_describe(entry)}" for entry in ours]


def _describe(entry: Mapping[str, object]) -> str:
    """Return a line with the fields that identify a finding or an error."""
    fields = "".join(f" {name.lower()}={entry[name]}" for name in ("CAUSE", "CODE") if name in entry)
    return f"{entry.get('SYSLOG_IDENTIFIER')}: {entry['MESSAGE']}{fields}"


def _is_well(head: Head) -> bool:
    return head.run("cw-headctl", "status", check=False).returncode == 0
