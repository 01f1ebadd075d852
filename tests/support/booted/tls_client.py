"""A client on another machine that keeps one TLS connection to a head open.

The client is the program tls_client_program.py. It reads one request from each line, and prints one response for it.
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.support.heads import Head, Host
from tests.support.heads.layers import CHECKOUT
from tests.support.web.openapi_check import check


class Answer:
    """The response to a request."""

    def __init__(self, response: dict[str, Any]) -> None:
        assert "broken" not in response, response
        self.status: int = response["status"]
        self.headers = {name.lower(): value for name, value in response["headers"].items()}
        self.text: str = response["body"]
        is_json = self.headers.get("content-type", "").startswith("application/json")
        self.body: Any = json.loads(self.text) if self.text and is_json else {}

    @property
    def refusal(self) -> tuple[int, str]:
        """Status and code."""
        assert self.body["success"] is False
        assert self.body["reason"]
        return self.status, self.body["code"]


class TlsClient:
    """Starts the program on another machine, and sends requests through it."""

    def __init__(self, host: Host, head: Head, certificate: Path | None = None, token: str = "") -> None:
        argv = [sys.executable, "-m", "tests.support.booted.tls_client_program", head.address]
        argv += ["--certificate", str(certificate)] if certificate else []
        self._program = subprocess.Popen(
            host.argv(*argv), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=CHECKOUT
        )
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}

    def ask(self, method: str, path: str, body: Any = None, **headers: str) -> Answer:
        """Send a request. `_` in the name of a header means `-`. Raises AssertionError if the connection is broken."""
        assert self._program.stdin is not None
        assert self._program.stdout is not None
        sent = body if isinstance(body, str | None) else json.dumps(body)
        given = {**self.headers, **{name.replace("_", "-"): value for name, value in headers.items()}}
        request = {"method": method, "path": path, "body": sent, "headers": given}
        self._program.stdin.write(json.dumps(request) + "\n")
        self._program.stdin.flush()
        answer = Answer(json.loads(self._program.stdout.readline()))
        check(method, path, answer.status, answer.headers, answer.text)
        return answer

    def close(self) -> None:
        """End the program and its connection."""
        self._program.communicate()
