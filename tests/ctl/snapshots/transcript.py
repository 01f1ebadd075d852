"""Replays a recording, and returns the text of its snapshot. CONTRIBUTING.md explains the notation."""

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any

from tests.ctl.snapshots.recording import RECORDINGS, Answer, Case, read_cases
from tests.ctl.snapshots.server import Request
from tests.ctl.snapshots.session import FORMS, Run, fixed_clock, run_case

EXPECTED = Path(__file__).parent / "expected"
_MARGINS = {"stdout": "  ", "stderr": "! "}
_WIDTH = 116
_MIN_QUOTED = 200
"""A JSON value of this length that an answer has too is shown as a reference to that answer."""


def list_snapshots() -> list[str]:
    """Return the names, such as `healthy/heads`."""
    return sorted(str(path.relative_to(RECORDINGS).with_suffix("")) for path in RECORDINGS.glob("*/*.json"))


def replay(name: str) -> str:
    """Run all commands of a recording in each form."""
    return "\n".join(line for case in read_cases(RECORDINGS / f"{name}.json") for line in _describe_case(case))


def _describe_case(case: Case) -> Iterator[str]:
    yield "=" * 80
    yield f"{'#' if case.is_root else '$'} cw-headctl {case.command}".rstrip()
    forms_by_requests = defaultdict(list)
    forms_by_output = defaultdict(list)
    for form in FORMS:
        run, requests = replay_case(case, form)
        unknown = {request.name for request in requests} - {answer.request for answer in case.answers}
        assert not unknown, f"`{case.command}` ({form}) sends requests that are not recorded: {unknown}"
        forms_by_requests[(*_describe_requests(case, requests), *run.programs)].append(form)
        forms_by_output[run.status, tuple(_describe_output(case, run))].append(form)
    for (status, lines), forms in forms_by_output.items():
        yield f"--- {', '.join(forms)}: exit {status}"
        yield from lines
    for lines, forms in forms_by_requests.items():
        if lines:
            yield f"--- requests of {', '.join(forms)}"
            yield from (f"> {line}" for line in lines)
    yield ""


def replay_case(case: Case, form: str) -> tuple[Run, list[Request]]:
    """Requests with the same name get their answers in the recorded order. The last answer repeats."""
    requests = []
    answers = defaultdict(list)
    for answer in case.answers:
        answers[answer.request].append(answer)

    def respond(request: Request) -> Answer:
        requests.append(request)
        remaining = answers.get(request.name, [Answer(request.name)])
        return remaining.pop(0) if len(remaining) > 1 else remaining[0]

    with fixed_clock(case.time):
        run = run_case(case, form, respond)
    return run, requests


def _describe_requests(case: Case, requests: Sequence[Request]) -> Iterator[str]:
    """Changes keep their order. The reads between them run in parallel, so they are sorted by head."""

    def only_reads(request):
        is_parallel_plan = "--all-heads" in case.command and "dry_run=1" in request.name
        return request.method == "GET" or request.path.endswith("/verify") or is_parallel_plan

    for is_read, group in groupby(requests, only_reads):
        batch = list(group)
        if is_read:
            batch.sort(key=lambda one: one.headers.get("X-Head", ""))
        lines = list(map(_describe_request, batch))
        if "GET /heads" in lines:  # Any thread may look up the names of the heads.
            yield "GET /heads"
        for line, repeats in groupby(line for line in lines if line != "GET /heads"):
            count = len(list(repeats))
            yield line if count == 1 else f"{line} ({count} times)"


def _describe_request(request: Request) -> str:
    parts = [request.name]
    parts += [f"[{name}: {request.headers[name]}]" for name in ("Authorization", "If-Match") if name in request.headers]
    if "X-Question" in request.headers:
        parts.append("[X-Question]")
    body = request.body.decode()
    if boundary := request.headers.get("Content-Type", "").partition("boundary=")[2]:
        body = body.replace(boundary, "")
    return " ".join([*parts, *body.split()])


def _describe_output(case: Case, run: Run) -> Iterator[str]:
    for stream, writes in groupby(run.writes, itemgetter(0)):
        text = "".join(text for _, text in writes)
        if case.varies:
            text = re.sub(case.varies, "<varies>", text)
        text = _shorten_json(text, case.answers).replace("\x1b", "^[")
        if not text.endswith("\n"):
            text += "<no newline>\n"
        for line in text.split("\n")[:-1]:
            visible = re.sub(" $", "<space>", line)
            yield f"{_MARGINS[stream]}{visible}".rstrip()


def _shorten_json(text: str, answers: Sequence[Answer]) -> str:
    """Fold a document that is indented by two spaces. Any other text stays as it is."""
    try:
        value = json.loads(text)
    except ValueError:
        return text
    if text != json.dumps(value, indent=2) + "\n":
        return text
    references: dict[str, str] = {}
    for number, answer in enumerate(answers, 1):
        for name, part in (answer.envelope or {}).items():
            _index(part, name, f"answer {number}, {answer.request}", references)
    return _fold(value, "", references) + "\n"


def _index(value: Any, path: str, source: str, references: dict[str, str]) -> None:
    """Add a reference for each long value, by its JSON."""
    text = json.dumps(value)
    if len(text) < _MIN_QUOTED:
        return
    references.setdefault(text, f"<{path} of {source}>")
    if isinstance(value, list):
        value = dict(enumerate(value))
    if isinstance(value, dict) and path.count(".") < 2:
        for key, part in value.items():
            _index(part, f"{path}.{key}", source, references)


def _fold(value: Any, margin: str, references: dict[str, str]) -> str:
    text = json.dumps(value)
    if text in references:
        return references[text]
    # The outermost value stays open, so that it differs from a document on one line.
    if not value or not isinstance(value, dict | list) or (margin and len(margin + text) <= _WIDTH):
        return text
    inner = margin + "  "
    if isinstance(value, list):
        items = [inner + _fold(item, inner, references) for item in value]
    else:
        items = [f"{inner}{json.dumps(key)}: {_fold(item, inner, references)}" for key, item in value.items()]
    return "\n".join([text[0], ",\n".join(items), margin + text[-1]])
