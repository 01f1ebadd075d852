"""Four booted heads whose state disks can be saved and put back, as a hypervisor does."""

import http.client
import json
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import zip_longest

from tests.support.heads import Heads
from tests.support.heads.cluster import STATE, VOTERS, ask_etcd
from tests.support.heads.head import UNIT, Answer, wait_for

PATIENCE = 120
"""Seconds. A member that does not start is replaced after a minute."""


def ask(head, method, path, body=None, timeout=5):
    """Send a request. Without an answer, the status is 0."""
    try:
        return head.api(method, path, body, timeout=timeout)
    except OSError, ValueError, http.client.HTTPException:
        return Answer(0, {}, {})


def get(head, path):
    return ask(head, "GET", path).body.get("data") or {}


def ctl(head, *words):
    return head.run("cw-headctl", *words, check=False, timeout=180)


def has_quorum(head):
    answer = ask(head, "GET", "/heads")
    return answer.status == 200 and "X-Stale" not in answer.headers


def says_removed(head):
    return "problem" in ask(head, "GET", "/heads").body.get("meta", {})


def images(head):
    answer = wait_for(lambda: (got := ask(head, "GET", "/images")).status == 200 and got, "the images", PATIENCE)
    return {one["name"] for one in answer.data.values()}


def write(head, name):
    wait_for(lambda: ask(head, "POST", "/images", {"name": name}, 15).status in (201, 409), "a write", PATIENCE)


def findings(head):
    """Return the findings of `status` that are not ok."""
    report = ask(head, "GET", "/head/doctor", timeout=60).body.get("data") or {}
    return [one for one in report.get("findings", ()) if one["level"] != "ok"]


def wait_for_finding(head, words):
    def find():
        return next((one for one in findings(head) if words in one["detail"]), None)

    return wait_for(find, f"{head.name} to say: {words}", PATIENCE, 1)


def invite(sponsor):
    """Return the command that `token --join` prints."""
    return wait_for(lambda: ctl(sponsor, "token", "--join").stdout.strip(), "a token", PATIENCE, 1)


def join(head, sponsor, flags=""):
    return head.run("sh", "-c", f"{invite(sponsor)} {flags}", check=False, timeout=180)


def etcd_members(head):
    return ask_etcd(head, "cluster/member/list").get("members", [])


def find_disagreement(members):
    """Return what keeps these heads from being one whole cluster, or None."""
    uids = {head.uid for head in members}
    for head in members:
        states = {uid: one["state"] for uid, one in get(head, "/heads").items()}
        if states != dict.fromkeys(uids, "up") or not has_quorum(head):
            return f"{head.name} lists {states}; quorum: {has_quorum(head)}"
    listed = next(filter(None, map(etcd_members, members)), [])
    voters = [one for one in listed if not one.get("isLearner")]
    if not {one.get("name") for one in listed} <= uids or len(voters) < VOTERS[len(uids)]:
        return f"etcd has {listed}"
    return None


def wait_until_none(find_problem):
    try:
        wait_for(lambda: find_problem() is None, "the heads to agree", PATIENCE, 0.3)
    except TimeoutError:
        raise AssertionError(find_problem()) from None


def wait_until_whole(members):
    wait_until_none(lambda: find_disagreement(members))


def _in_parallel(work, heads):
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, heads))


def _copy(source, target):
    subprocess.run(["cp", "-aT", "--sparse=always", source, target], check=True)


class Site:
    """Each size of cluster is formed once, and then comes from its snapshot."""

    def __init__(self, run, directory):
        self.network = run.network
        self.heads = run.boot_all("head1", "head2", "head3", "head4")
        self._run = run
        self._directory = directory
        self._formed = {}
        _in_parallel(self._install, self.heads)

    def _install(self, head):
        head.write("/etc/systemd/journald.conf.d/lasting.conf", "[Journal]\nStorage=persistent\n")
        head.configure()
        head.systemctl("enable", "clusterware-head-agent.socket", UNIT)

    def off(self, *heads):
        _in_parallel(self._run.power_off, [head for head in heads if head.is_on])

    def on(self, *heads):
        _in_parallel(self._run.power_on, [head for head in heads if not head.is_on])

    def shut_down(self, head):
        head.systemctl("poweroff", "--no-block", check=False)
        wait_for(lambda: not head.is_on, "the shutdown", PATIENCE)
        self._run.power_off(head)

    def snapshot(self, *heads):
        """Return copies of the state disks of running heads, all of one moment."""
        for head in heads:
            head.freeze()
        for head in heads:
            wait_for(head.is_frozen, "the head to freeze")
        disks = [tempfile.mkdtemp(dir=self._directory) for _ in heads]
        for head, disk in zip(heads, disks, strict=True):
            _copy(head.path(STATE), disk)
        for head in heads:
            head.thaw()
        return disks

    def restore(self, head, disk):
        """Switch a head off, and give it this state disk, or an empty one."""
        self.off(head)
        subprocess.run(["find", head.path(STATE), "-mindepth", "1", "-delete"], check=True)
        if disk:
            _copy(disk, head.path(STATE))

    def begin(self, size, singles=0):
        """Return a cluster of so many heads, followed by single heads. The others are off."""
        self.off(*self.heads)
        self.network.repair()
        formed = max((one for one in self._formed if one <= size), default=1)
        for head, disk in zip_longest(self.heads, self._formed.get(formed, ())):
            self.restore(head, disk)
            subprocess.run(["rm", "-rf", head.path("/var/log/journal")], check=True)
        self.on(*self.heads[: size + singles])
        for count in range(formed + 1, size + 1):
            done = join(self.heads[count - 1], self.heads[0])
            assert done.returncode == 0, done.stderr
            wait_until_whole(self.heads[:count])
            self._formed[count] = self.snapshot(*self.heads[:count])
        if size > 1:
            wait_until_whole(self.heads[:size])
        return self.heads[: size + singles]

    def journal(self, head):
        """Return the agent's lines since `begin`, over all boots."""
        return head.run("journalctl", "-qma", "-o", "short-precise", "-u", UNIT, check=False).stdout

    def describe(self):
        """Return what explains a failure."""
        running = [head for head in self.heads if head.is_on]
        lines = sorted(line for head in running for line in self.journal(head).splitlines() if "the image" not in line)
        said = {head.name: [one["detail"] for one in findings(head)] for head in running}
        return "\n".join([*(line[:300] for line in lines), json.dumps(said, indent=1)])


@contextmanager
def open_site():
    with Heads(checks_answers=False) as run, tempfile.TemporaryDirectory() as directory:
        yield Site(run, directory)
