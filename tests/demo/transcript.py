"""Runs the requests and commands of `make demo`, and prints each with its answer."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from tests.demo.demo_site import TIMEOUT, Site
from tests.demo.screen import bold, format_json, shorten
from tests.support.heads.head import wait_for

TEMPORARY_CODES = ("no-quorum", "quorum", "busy")
"""The errors of a database that elects a leader or changes its members. Such a request has changed nothing."""
_SHOWN_FIELDS = {
    "GET /head/peerurl": ("uid", "peer_url"),
    "GET /head/services": ("name", "status", "state", "pid"),
    "POST /head/services": ("name", "status", "actions", "action", "result"),
    "GET /database/clean": ("actions", "action", "target", "reason"),
    "POST /database/clean": ("performed", "action", "target"),
    "GET /head/files/unused": ("filename", "kind", "size"),
    "DELETE /head/files/unused": ("filename",),
    "GET /heads/down": ("description", "state", "last_seen", "meta", "standing", "verdict", "unknown"),
    "DELETE /heads/down": ("description", "kept"),
    "POST /database/leave": ("left", "remaining"),
}
"""What a shortened answer keeps, besides `success` and `data`."""


class WrongAnswer(RuntimeError):
    """An answer, or its effect, is not what the specification says."""


@dataclass
class Transcript:
    """The numbered requests so far."""

    site: Site
    shows_whole_answers: bool
    count: int = 0
    successes: int = 0

    def send(self, title: str, method: str, path: str, body: Any = None, expected_status: int = 200) -> Any:
        """Print a request and its answer, and return the whole answer. Raises WrongAnswer for another HTTP status."""
        self.print_title(title, method, path)
        sender = self.site.heads[0]
        command = self.site.curl(method, path, body)
        print(f"{sender.name}$ {command}", flush=True)
        deadline = time.monotonic() + TIMEOUT
        while True:
            text, _, status = sender.run(f"{command} -w '\\n%{{http_code}}'").rpartition("\n")
            answer = json.loads(text)
            self._print_answer(f"{method} {path}", answer)
            if answer.get("code") not in TEMPORARY_CODES or time.monotonic() > deadline:
                break
            print("The database is not ready. The same request again:", flush=True)
            time.sleep(2)
        if int(status) != expected_status:
            raise WrongAnswer(f"wrong answer: the HTTP status is {status}, not {expected_status}")
        if answer["success"]:
            self.successes += 1
        return answer

    def print_title(self, title: str, method: str, path: str) -> None:
        """Begin the next request."""
        self.count += 1
        print(bold(f"\n{self.count}. {method} {path}: {title}"))

    @contextmanager
    def show_log(self, options: str, *events: str) -> Iterator[None]:
        """After the block, wait until the answering agent has logged these events in order, and print the new lines."""
        head = self.site.target
        command = f"cw-headctl logs {options}"
        earlier = set(head.run(command).splitlines())
        yield

        def read_complete_lines() -> list[str]:
            lines = [line for line in head.run(command).splitlines() if line not in earlier]
            remaining = iter(lines)
            is_complete = all(any(event in line for line in remaining) for event in events)
            return lines if is_complete else []

        lines = wait_for(read_complete_lines, f"{head.name} to log: {', '.join(events)}", TIMEOUT, pause=1)
        print(f"{head.name}$ {command}", *(["..."] if earlier else []), *lines, sep="\n", flush=True)

    def _print_answer(self, endpoint: str, answer: Any) -> None:
        if answer["success"] and not self.shows_whole_answers:
            answer = shorten(answer, {"success", "data", *_SHOWN_FIELDS[endpoint]})
        print(format_json(answer), flush=True)
