"""`make demo`: the ten requests of the specification. Each answer is printed, and checked against its effect."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from typing import Any

from tests.demo import samples
from tests.demo.demo_site import TIMEOUT, Site
from tests.demo.screen import NO_SERVICES, bold, format_json
from tests.support.heads.head import wait_for

_TEMPORARY_CODES = ("no-quorum", "quorum", "busy")
"""The errors of a database that elects a leader or changes its members. Such a request has changed nothing."""


class WrongAnswer(RuntimeError):
    """An answer, or its effect, is not what the specification says."""


@dataclass
class Story:
    """The requests, in their order."""

    site: Site
    count: int = 0
    errors: int = 0
    """The requests that this machine can only answer with an error."""

    def tell(self) -> None:
        """Send all requests, and name what this machine cannot show. Raises RuntimeError, TimeoutError."""
        if self.site.is_cluster:
            print(f"\n{self.site.heads[0].name} sends the requests, and {self.site.target.name} answers. Before that:")
        for command in self.site.credential_commands:
            self._show_command(command)
        self._ask_for_peer_url()
        self._restart_service()
        self._clean_database()
        self._remove_unused_files()
        self._evict_dead_head()
        self._leave()
        if self.errors:
            print(bold(f"\n{self.count - self.errors} of {self.count} requests succeeded, with the right answers."))
        else:
            print(bold(f"\nAll {self.count} answers are right."))
        if self.site.service is None:
            print(f"This machine cannot show services: {NO_SERVICES}.")
        if not self.site.is_cluster:
            print("This machine cannot show a head that dies or leaves: a cluster needs etcd.")

    def _ask_for_peer_url(self) -> None:
        data = self._send("Anyone may ask where a new head joins", "GET", "/head/peerurl")["data"]
        _expect("the head", data["uid"], self.site.target.uid)
        if self.site.is_cluster:
            _expect("the peer URL", data["peer_url"], self.site.target.request("GET", "/head/self")[data["uid"]]["url"])

    def _restart_service(self) -> None:
        service = self.site.service
        body = {"status": "restart", "services": [service or "clusterware-dns"]}
        if service is None:
            listed = self._send("This machine has no services to list", "GET", "/head/services", statuses=(200, 503))
            _expect("the list of services", listed.get("data", []), [])
            self._send("The restart of a service is refused", "POST", "/head/services", body, statuses=(422, 503))
            return
        before = _find_service(self._send("The services", "GET", "/head/services")["data"], service)
        _expect(f"the status of {service}", before["status"], "up")
        (result,) = self._send(f"{service} restarts", "POST", "/head/services", body)["data"]
        _expect("the result", [action["result"] for action in result["actions"]], ["done"])
        after = _find_service(self.site.target.request("GET", "/head/services"), service)
        _expect(f"{service} has a new process", after["pid"] not in (None, before["pid"]), expected=True)

    def _clean_database(self) -> None:
        upload = self.site.target.store / samples.DEAD_UPLOAD
        plan = self._send("A clean of the database would remove a dead upload", "GET", "/database/clean")["data"]
        _expect("the uploads in the plan", _list_uploads(plan["actions"]), [upload.name])
        _expect("the upload exists", upload.exists(), expected=True)
        result = self._send("The database is cleaned", "POST", "/database/clean")["data"]
        _expect("the removed uploads", _list_uploads(result["performed"]), [upload.name])
        _expect("the upload exists", upload.exists(), expected=False)

    def _remove_unused_files(self) -> None:
        for title, method in (("Nothing refers to an old image and an ISO", "GET"), ("They go to the trash", "DELETE")):
            files = self._send(title, method, "/head/files/unused")["data"]
            _expect("the files", {file["filename"] for file in files}, set(samples.UNUSED))
        _expect("the store", {path.name for path in self.site.target.store.glob("[!.]*")}, samples.USED)

    def _evict_dead_head(self) -> None:
        dead = self.site.heads[2:]
        for head in dead:
            print(f"\n{head.name} dies, as in a power failure ...", flush=True)
            head.power_off()
            wait_for(lambda: self.site.target.poll("/heads/down"), f"{head.name} to be down", TIMEOUT, pause=0.2)
        for title, method in (("The heads that are down", "GET"), ("They are removed from the cluster", "DELETE")):
            heads = self._send(title, method, "/heads/down")["data"]
            _expect("the heads", [head["uid"] for head in heads], [head.uid for head in dead])
        if dead:
            self.site.wait_for_cluster(self.site.heads[:2])

    def _leave(self) -> None:
        if not self.site.is_cluster:
            answer = self._send("A single head has no cluster to leave", "POST", "/database/leave", statuses=(409,))
            _expect("the code", answer["code"], "alone")
            return
        data = self._send(f"{self.site.target.name} leaves the cluster", "POST", "/database/leave")["data"]
        _expect("the heads that remain", data["remaining"], [self.site.heads[0].uid])
        for head in self.site.heads[:2]:
            wait_for(lambda head=head: list(head.poll("/heads") or ()) == [head.uid], f"{head.name} alone", TIMEOUT)
            _expect(f"the number of images on {head.name}", len(head.request("GET", "/images")), 2)

    def _send(self, title: str, method: str, path: str, body: Any = None, statuses: tuple[int, ...] = (200,)) -> Any:
        """Print a request and its answer, and return the answer. Raises WrongAnswer for another HTTP status."""
        self.count += 1
        print(bold(f"\n{self.count}. {method} {path}: {title}"))
        command = self.site.curl(method, path, body)
        self._show_command(command)
        deadline = time.monotonic() + TIMEOUT
        while True:
            text, _, status = self.site.heads[0].run(f"{command} -w '\\n%{{http_code}}'").rpartition("\n")
            answer = json.loads(text)
            print(format_json(answer), flush=True)
            if answer.get("code") not in _TEMPORARY_CODES or time.monotonic() > deadline:
                break
            print("The database is not ready. The same request again:", flush=True)
            time.sleep(2)
        if int(status) not in statuses:
            raise WrongAnswer(f"wrong answer: the HTTP status is {status}, not {statuses[0]}")
        if not answer["success"]:
            self.errors += 1
        return answer

    def _show_command(self, command: str) -> None:
        print(f"{self.site.heads[0].name}$ {command}", flush=True)


def _expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise WrongAnswer(f"wrong answer: {what}: expected {expected!r}, found {found!r}")


def _find_service(services: list[dict[str, Any]], name: str) -> dict[str, Any]:
    for service in services:
        if service["name"] == name:
            return service
    raise WrongAnswer(f"wrong answer: there is no service {name}")


def _list_uploads(actions: list[dict[str, Any]]) -> list[str]:
    return [action["target"] for action in actions if action["kind"] == "upload"]
