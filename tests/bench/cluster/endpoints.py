"""The ten endpoints on fifteen heads, against the same requests when that cluster had three."""

import json
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator

from tests.bench.cluster.cases import Row, spread
from tests.bench.sizes import IS_TINY
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import PORT, STATE, Cluster
from tests.support.heads.head import wait_for

FEW = 3
MANY = 4 if IS_TINY else 15
SERVICE = "clusterware-idle"
_UNIT = "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
_SECONDS = 180


class Caller:
    """Sends requests from one head with curl, as "Call the API" does, and notes their times."""

    def __init__(self, cluster: Cluster) -> None:
        self.times: defaultdict[str, list[float]] = defaultdict(list)
        self._cluster = cluster
        self._head = cluster.heads[0]
        self._token = cluster.token(self._head)

    def send(self, head: Head, request: str, body: object = None, *, with_token: bool = False) -> object:
        """Return the data of the answer, which must be a success."""
        method, path = request.split()
        options = ["-H", f"Authorization: Bearer {self._token}"] if with_token else ["--cert", f"{STATE}/head.pem"]
        options += ["--cacert", "/run/clusterware-head-agent/ca.pem", "-w", r"\n%{time_total}", "-X", method]
        options += ["-d", json.dumps(body)] if body else []
        done = self._head.run("curl", "-sS", *options, f"https://{head.address}:{PORT}{path}", timeout=_SECONDS)
        text, _, seconds = done.stdout.rpartition("\n")
        answer = json.loads(text)
        assert answer["success"], f"{request} on {head.name}: {answer}"
        self.times[request].append(float(seconds))
        return answer["data"]

    def send_all(self) -> None:
        """Send nine requests to each other head. The last head then leaves."""
        others = self._cluster.others(self._head)
        for head in others:
            head.write(f"{head.store}/old.iso", b"\0old")
        for head in others:
            wait_for(lambda head=head: head.api("GET", "/head/files/unused").data, "files.min_age to pass", _SECONDS, 1)
            assert self.send(head, "GET /head/peerurl")["uid"] == head.uid
            for method in ("GET", "DELETE"):
                assert self.send(head, f"{method} /heads/down", with_token=True) == []
                assert [file["filename"] for file in self.send(head, f"{method} /head/files/unused")] == ["old.iso"]
            assert SERVICE in {service["name"] for service in self.send(head, "GET /head/services")}
            before = head.show(SERVICE, "MainPID")
            self.send(head, "POST /head/services", {"status": "restart", "services": [SERVICE]})
            assert head.show(SERVICE, "MainPID") not in (before, "0")
            assert "actions" in self.send(head, "GET /database/clean", with_token=True)
            assert self.send(head, "POST /database/clean", with_token=True)["skipped"] == []
        self.send(others[-1], "POST /database/leave")
        self._cluster.heads.remove(others[-1])
        self._cluster.settled(seconds=_SECONDS)


def endpoints(heads: Heads) -> Iterator[Row]:
    """The heads join one after the other, without a pause."""
    machines = heads.boot_all(*(f"e{number:02}" for number in range(MANY + 1)))
    try:
        for head in machines:
            head.write(f"/etc/systemd/system/{SERVICE}.service", _UNIT)
            head.systemctl("enable", "--now", SERVICE)
            head.start_agent(OWN_STORE)
            head.write(f"{head.store}/live.img", b"\0live")
        cluster = Cluster(heads, machines[:1])
        assert machines[0].api("POST", "/images", {"name": "live", "content": {"filename": "live.img"}}).status == 201
        _, few = _grow_and_call(cluster, machines[1:FEW])
        joins, many = _grow_and_call(cluster, machines[FEW:])
    finally:
        heads.shut_down_all(machines)
    yield Row("a join", spread(joins), "none fails")
    for request, times in many.items():
        ratio = statistics.median(times) / statistics.median(few[request])
        yield Row(request, f"{spread(times)}, ratio {ratio:.1f} to {FEW} heads", "-")


def _grow_and_call(cluster: Cluster, newcomers: list[Head]) -> tuple[list[float], dict[str, list[float]]]:
    joins = []
    for head in newcomers:
        since = time.monotonic()
        cluster.join(head)
        joins.append(time.monotonic() - since)
    cluster.settled(seconds=_SECONDS)
    caller = Caller(cluster)
    caller.send_all()
    return joins, caller.times
