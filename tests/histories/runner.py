"""Plays a history on booted heads, while all of them are written to. It checks these laws:

1. No acknowledged write is lost.
2. No head says that it was removed unless it was. A removed head learns it, and is refused.
3. When the heads are on again, the members agree without a command, and every command has ended.
4. No recommended command loses a record without a warning.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from tests.histories.advice import join_as_advised, recover_if_advised
from tests.histories.site import (
    PATIENCE,
    ask,
    etcd_members,
    find_disagreement,
    get,
    has_quorum,
    images,
    invite,
    says_removed,
    wait_until_none,
    wait_until_whole,
    write,
)
from tests.support.heads.cluster import ETCD, PORT, STATE
from tests.support.heads.head import wait_for

_TIME_TO_ASK = 12
"""Seconds that the running heads get without a quorum, to ask each other and draw their conclusions."""
_MAX_WRITES = 600


class Run:
    """One history on a site. `play` raises AssertionError or TimeoutError if a law is broken."""

    def __init__(self, site, history):
        self.site = site
        self.history = history
        self.heads = site.begin(history.size, singles=int(history.operation == "join"))
        self.subject = self.heads[history.subject]
        self.actor = self.heads[history.actor]
        self.cluster = get(self.actor, "/head/peerurl")["cluster"]
        self.first_directory = self.subject.path(f"{STATE}/current").readlink()
        self.acknowledged = set()
        self.ended = threading.Event()
        self.recovered = None

    def play(self):
        request = self._prepare()
        with ThreadPoolExecutor(len(self.heads) + 1) as pool:
            try:
                writers = [pool.submit(self._keep_writing, head) for head in self.heads]
                command = pool.submit(request)
                self._cut_power(command)
                self._start_in_order()
            finally:
                self.ended.set()
            for writer in writers:
                writer.result()
            if self.recovered is None:
                command.result(PATIENCE)
                self._check_outcome()
            self._check_claims_of_removal()
            if self.history.follows_advice:
                self._reunite()

    def _prepare(self):
        """Return the request of the operation."""
        history = self.history
        if history.absent is not None:
            self.site.off(self.heads[history.absent])
        if history.has_reconnected:
            self.subject.systemctl("restart", ETCD)
        write(self.actor, "before")
        self.acknowledged.add("before")
        if history.operation == "join":
            line = invite(self.actor)
            return lambda: self.subject.run("sh", "-c", line, check=False, timeout=400)
        if history.operation == "leave":
            write(self.subject, "before")
            return lambda: ask(self.subject, "POST", "/database/leave", timeout=400)
        return lambda: ask(self.actor, "DELETE", f"/head/{self.subject.uid}", timeout=400)

    def _keep_writing(self, head):
        for number in range(_MAX_WRITES):
            if self.ended.wait(0.7):
                return
            agent = get(head, "/head/peerurl")
            name = f"{head.name}-{number}"
            if agent.get("cluster") != self.cluster or ask(head, "POST", "/images", {"name": name}).status != 201:
                continue
            if get(head, "/head/peerurl").get("run") == agent["run"]:  # Otherwise it may have left in between.
                self.acknowledged.add(name)

    def _cut_power(self, command):
        subject = self.subject

        def record():
            return get(self.actor, "/heads").get(subject.uid, {})

        def member():
            return next((one for one in etcd_members(self.actor) if one.get("name") == subject.uid), None)

        is_reached = {
            "sent": lambda: True,
            "begun": lambda: subject.path(f"{STATE}/next").is_symlink() or is_reached["switched"](),
            "listed": record,
            "switched": lambda: subject.path(f"{STATE}/current").readlink() != self.first_directory,
            "offered": lambda: record().get("peer_url"),
            "member started": lambda: subject.processes(ETCD),
            "voting": lambda: (found := member()) and not found.get("isLearner"),
            "withdrawn": lambda: not record().get("peer_url"),
            "member removed": lambda: member() is None,
            "unlisted": lambda: not record(),
            "answered": command.done,
        }
        is_join = self.history.operation == "join"  # Its last steps follow the answer.
        for _ in range(PATIENCE * 50):  # Not `wait_for`: its growing pauses would miss the short steps.
            if is_reached[self.history.step]() or (command.done() and not is_join):
                break
            self.ended.wait(0.02)
        else:
            raise TimeoutError(f"the operation has not reached the step `{self.history.step}`")
        self.ended.wait(self.history.delay)
        self.site.off(*(self.heads[number] for number in self.history.outage))

    def _start_in_order(self):
        *early, last = (self.heads[number] for number in self.history.outage)
        for head in early:
            self.site.on(head)
            if sum(one.is_on for one in self.heads) > 1:
                with suppress(TimeoutError):
                    wait_for(lambda head=head: has_quorum(head) or says_removed(head), "a quorum", _TIME_TO_ASK, 0.5)
        if self.history.follows_advice and early and recover_if_advised(early[0], set(self.acknowledged)):
            self.recovered = early[0]
        self.site.on(last)

    def _list_members(self):
        inside = [head for head in self.heads if get(head, "/head/peerurl").get("cluster") == self.cluster]
        return [head for head in inside if not says_removed(head)]

    def _find_unrest(self):
        for head in self.heads:
            answer = ask(head, "GET", "/head/join")
            if answer.status != 200 or answer.data is not None:
                return f"{head.name} has not finished: {answer.body}"
        members = self._list_members()
        if lost := [head.name for head in self.heads if head is not self.subject and head not in members]:
            return f"{lost} are no members"
        return find_disagreement(members)

    def _check_outcome(self):
        wait_until_none(self._find_unrest)
        for head in self._list_members():
            write(head, f"after-{head.name}")
            assert self.acknowledged <= images(head), f"{head.name} lacks {self.acknowledged - images(head)}"
        if says_removed(self.subject):
            assert ask(self.subject, "POST", "/images", {"name": "late"}, 30).status == 503
            url = f"https://{self.actor.address}:{PORT}/head/services"
            assert self.subject.run("curl", "-skf", "--cert", f"{STATE}/head.pem", url, check=False).returncode

    def _check_claims_of_removal(self):
        for head in self.heads:
            journal = self.site.journal(head)
            assert "Traceback" not in journal
            if "no longer in its cluster" in journal:
                assert head is self.subject, f"{head.name} said that it was removed"
                assert self.history.operation != "join", "the new head said that it was removed"
                assert self.recovered or head not in self._list_members(), "a member said that it was removed"

    def _reunite(self):
        sponsor = self.recovered or self.actor
        for head in self.heads:
            if head is not sponsor:
                join_as_advised(head, sponsor)
        wait_until_whole(self.heads)
