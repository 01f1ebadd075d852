"""Runs commands against a real agent, and records its answers."""

import asyncio
import contextlib
import http.client
import json
import math
import shutil
import socket
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.ctl.snapshots.recording import RECORDINGS, Answer, Case, write_cases
from tests.ctl.snapshots.server import Request
from tests.ctl.snapshots.session import run_case
from tests.support.agents.agent_client import AgentClient

_FILES = {
    "compute.img": "hsqs compute",
    "compute-2.img": "hsqs compute, second build",
    "gpu.img": "hsqs gpu",
    "vmlinuz": "a kernel",
    "initrd.img": "an initramfs",
    "rocky.iso": "a distribution",
    "empty.img": "",
}
"""A command finds those that it names in its working directory."""
_STREAM_IDLE = 0.5
"""Seconds of silence after which a stream is cut."""


class Recorder:
    """Collects the cases of one situation, by the first word of the command."""

    def __init__(self, agent: AgentClient) -> None:
        self.agent = agent
        self.cases: dict[str, list[Case]] = defaultdict(list)

    async def __call__(self, *commands: str, **options: Any) -> Any:
        """Record commands, with these fields of Case. Return the data of the last answer to a change."""
        answers = []
        for command in commands:
            files = {name: text for name, text in _FILES.items() if name in command.split()}
            case = Case(command, **{"files": files, **options})
            await asyncio.to_thread(self._record, case)
            self.cases[command.split()[0]].append(case)
            answers += [one for one in case.answers if one.envelope and not one.request.startswith("GET ")]
        return answers[-1].envelope.get("data") if answers else None

    def _record(self, case: Case) -> None:
        def respond(request: Request) -> Answer:
            case.answers.append(forward(self.agent.unix, request))
            return case.answers[-1]

        # A change can run only once. At a terminal, a command sends all requests of the other forms too.
        status = run_case(case, "terminal", respond).status
        case.time = math.ceil(time.time())
        print(f"exit {status}: {case.command}", flush=True)


@contextlib.contextmanager
def recording(situation: str, agent: AgentClient) -> Iterator[Recorder]:
    """Replace the recordings of a situation by those of the block."""
    print(f"== {situation}")
    recorder = Recorder(agent)
    yield recorder
    shutil.rmtree(RECORDINGS / situation, ignore_errors=True)
    for group, cases in recorder.cases.items():
        write_cases(RECORDINGS / situation / f"{group}.json", cases)


def forward(path: Path, request: Request) -> Answer:
    """Send a request to the agent on that socket."""
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        unix = socket.socket(socket.AF_UNIX)
        connection.sock = unix
        try:
            unix.connect(str(path))
            connection.request(request.method, request.path, request.body or None, request.headers)
            response = connection.getresponse()
        except OSError:
            return Answer(request.name)
        headers = {name: value for name in ("ETag", "X-Stale") if (value := response.getheader(name))}
        answer = Answer(request.name, response.status, headers)
        if response.headers.get_content_type() == "application/json":
            answer.envelope = json.load(response)
            return answer
        unix.settimeout(_STREAM_IDLE)
        with contextlib.suppress(TimeoutError):
            while block := response.read1():
                answer.text += block.decode()
        return answer
