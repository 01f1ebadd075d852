"""`make demo`: the ten requests of the specification. Each answer is printed, and checked against its effect."""

from dataclasses import dataclass
from typing import Any

from agent.config.sections import ServicesConfig
from tests.demo import samples
from tests.demo.demo_site import TIMEOUT, Site
from tests.demo.screen import bold, print_paragraph
from tests.demo.transcript import Transcript, WrongAnswer
from tests.support.heads.head import wait_for


@dataclass
class Story:
    """The requests, in their order."""

    site: Site
    transcript: Transcript

    def tell(self) -> None:
        """Send all requests, and name what this machine cannot show. Raises RuntimeError, TimeoutError."""
        self._introduce()
        self._ask_for_peer_url()
        self._show_services()
        self._clean_database()
        self._remove_unused_files()
        self._evict_dead_head()
        self._leave()
        self._summarize()

    def _introduce(self) -> None:
        first = self.site.heads[0].name
        if not self.transcript.shows_whole_answers:
            print_paragraph('"..." marks where an answer is shortened. For the whole answers, run: make demo FULL=1')
        if self.site.is_cluster:
            print_paragraph(f"{first} sends the requests, and {self.site.target.name} answers. First, the credentials:")
        for command in self.site.credential_commands:
            print(f"{first}$ {command}")

    def _summarize(self) -> None:
        count = self.transcript.count
        if self.transcript.successes == count:
            print(bold(f"\nAll {count} answers are right."))
        else:
            print(bold(f"\n{self.transcript.successes} of {count} requests succeeded, with the right answers."))
        if not self.site.is_cluster:
            print("This machine cannot show a head that dies or leaves: a cluster needs etcd.")
        if self.site.service is None:
            print_paragraph(self.site.service_notice)
        elif self.site.service_notice:
            print("The services and their systemd were simulated. The agents and their answers were real.")

    def _ask_for_peer_url(self) -> None:
        data = self.transcript.send("Anyone may ask where a new head joins", "GET", "/head/peerurl")["data"]
        _expect("the head", data["uid"], self.site.target.uid)
        if self.site.is_cluster:
            _expect("the peer URL", data["peer_url"], self.site.target.request("GET", "/head/self")[data["uid"]]["url"])

    def _show_services(self) -> None:
        if self.site.service_notice:
            print_paragraph(self.site.service_notice)
        if self.site.service is None:
            for method in ("GET", "POST"):
                self.transcript.print_title("skipped", method, "/head/services")
            return
        self._restart_service(self.site.service)
        self._crash_service(self.site.service)

    def _restart_service(self, service: str) -> None:
        body = {"status": "restart", "services": [service]}
        before = _find_service(self.transcript.send("The services", "GET", "/head/services")["data"], service)
        _expect(f"the status of {service}", before["status"], "up")
        (result,) = self.transcript.send(f"{service} restarts", "POST", "/head/services", body)["data"]
        _expect("the result", [action["result"] for action in result["actions"]], ["done"])
        self._expect_new_process(before)

    def _crash_service(self, service: str) -> None:
        head = self.site.target
        before = _find_service(head.request("GET", "/head/services"), service)
        backoff = ServicesConfig().heal_backoff
        print(bold(f"\n{service} crashes on {head.name}."))
        print(f"Its unit has no Restart=. The agent waits {backoff:g} s, and restarts it by itself ...", flush=True)
        events = ("Service failed", "Starting failed unit again", "Service is up")
        with self.transcript.show_log(f"--unit {service}", *events):
            head.crash(service)
        self._expect_new_process(before)

    def _expect_new_process(self, before: dict[str, Any]) -> None:
        after = _find_service(self.site.target.request("GET", "/head/services"), before["name"])
        _expect(f"{before['name']} has a new process", after["pid"] not in (None, before["pid"]), expected=True)

    def _clean_database(self) -> None:
        upload = self.site.target.store / samples.DEAD_UPLOAD
        plan = self.transcript.send("A clean of the database would remove a dead upload", "GET", "/database/clean")[
            "data"
        ]
        _expect("the uploads in the plan", _list_uploads(plan["actions"]), [upload.name])
        _expect("the upload exists", upload.exists(), expected=True)
        result = self.transcript.send("The database is cleaned", "POST", "/database/clean")["data"]
        _expect("the removed uploads", _list_uploads(result["performed"]), [upload.name])
        _expect("the upload exists", upload.exists(), expected=False)

    def _remove_unused_files(self) -> None:
        for title, method in (("Nothing refers to an old image and an ISO", "GET"), ("They go to the trash", "DELETE")):
            files = self.transcript.send(title, method, "/head/files/unused")["data"]
            _expect("the files", {file["filename"] for file in files}, set(samples.UNUSED))
        _expect("the store", {path.name for path in self.site.target.store.glob("[!.]*")}, samples.USED)

    def _evict_dead_head(self) -> None:
        dead = self.site.heads[2:]
        for head in dead:
            print(bold(f"\n{head.name} dies, as in a power failure."))
            print("The other heads miss its heartbeats ...", flush=True)
            with self.transcript.show_log(f"--head-uid {head.name}", "Head is down"):
                head.power_off()
            wait_for(lambda: self.site.target.poll("/heads/down"), f"{head.name} to be down", TIMEOUT, pause=0.2)
        for title, method in (("The heads that are down", "GET"), ("They are removed from the cluster", "DELETE")):
            heads = self.transcript.send(title, method, "/heads/down")["data"]
            _expect("the heads", [head["uid"] for head in heads], [head.uid for head in dead])
        if dead:
            self.site.wait_for_cluster(self.site.heads[:2])

    def _leave(self) -> None:
        if not self.site.is_cluster:
            answer = self.transcript.send(
                "A single head has no cluster to leave", "POST", "/database/leave", expected_status=409
            )
            _expect("the code", answer["code"], "alone")
            return
        data = self.transcript.send(f"{self.site.target.name} leaves the cluster", "POST", "/database/leave")["data"]
        _expect("the heads that remain", data["remaining"], [self.site.heads[0].uid])
        for head in self.site.heads[:2]:
            wait_for(lambda head=head: list(head.poll("/heads") or ()) == [head.uid], f"{head.name} alone", TIMEOUT)
            _expect(f"the number of images on {head.name}", len(head.request("GET", "/images")), 2)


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
