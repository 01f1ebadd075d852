"""The specification's ten endpoints, each with work to do, on a head of each role that etcd has."""

import base64
import json
import time

import pytest

from tests.support.booted.own_files import OWN_STORE
from tests.support.heads.cluster import ETCD_PORT, STATE, Cluster, ask_etcd, wait_for_etcd
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

SERVICE = "clusterware-idle"
FILLER = base64.b64encode(b"filler").decode()
ROLES = ["leader", "voter", "learner"]


@pytest.fixture(scope="module", params=[4, pytest.param(7, marks=pytest.mark.rare)])
def cluster(heads, request):
    booted = heads.boot_all(*(f"role{request.param}{number}" for number in range(request.param)), state_size="1G")
    for head in booted:
        head.write(f"/etc/systemd/system/{SERVICE}.service", "[Service]\nExecStart=sleep infinity\n")
    cluster = Cluster(heads, config=OWN_STORE)
    cluster.start(booted)
    yield cluster
    heads.shut_down_all(booted)


def find_roles(cluster):
    """Return a head of each role, once all members run."""
    cluster.settled(seconds=120)

    def list_members():
        members = ask_etcd(cluster.etcd_leader(), "cluster/member/list").get("members", [])
        return any(one.get("isLearner") and "name" in one for one in members) and members

    members = wait_for(list_members, "a learner", 120)
    roles = {one["name"]: "learner" if one.get("isLearner") else "voter" for one in members}
    roles[cluster.etcd_leader().uid] = "leader"
    found = {roles.get(head.uid, "no member"): head for head in cluster.heads}
    assert found.keys() == {*ROLES, *["no member"] * (len(cluster.heads) > 6)}
    return found


def call_etcd(head, path, body):
    curl = ("curl", "-sSf", "--cacert", f"{STATE}/ca.pem", "--cert", f"{STATE}/head.pem", "-d@-")
    return json.loads(head.run(*curl, f"https://{head.address}:{ETCD_PORT}/v3/{path}", stdin=json.dumps(body)).stdout)


def fragment(leader):
    call_etcd(leader, "kv/put", {"key": FILLER, "value": base64.b64encode(bytes(1_500_000)).decode()})
    revision = call_etcd(leader, "kv/put", {"key": FILLER})["header"]["revision"]
    call_etcd(leader, "kv/compaction", {"revision": revision, "physical": True})

    def has_free_pages():
        call_etcd(leader, "kv/put", {"key": FILLER})  # Pages count as free only after later transactions.
        status = wait_for_etcd(leader, "maintenance/status")
        return int(status["dbSize"]) - int(status["dbSizeInUse"]) > 2**20

    wait_for(has_free_pages, "something to reclaim")


def succeeds(head, request, body=None):
    answer = head.api(*request.split(), body, timeout=120)
    assert answer.body["success"], (head.name, request, answer.body)
    return answer.data


def test_each_role_serves_the_endpoints_that_keep_the_membership(cluster):
    roles = find_roles(cluster)
    for head in roles.values():
        name = f"{time.time_ns()}.iso"
        head.run("sh", "-c", f"cd {head.store}; echo old > {name}; chown --reference=. {name}")
        assert succeeds(head, "POST /head/services", {"status": "restart", "services": [SERVICE]})[0]["changed"]
        assert (SERVICE, "up") in [(one["name"], one["status"]) for one in succeeds(head, "GET /head/services")]
        assert head.address in succeeds(head, "GET /head/peerurl")["peer_url"]

        fragment(roles["leader"])
        plan = str(succeeds(head, "GET /database/clean")["actions"])
        assert ("defragment" in plan, roles["learner"].uid in plan) == (True, False)
        cleaned = succeeds(head, "POST /database/clean")
        assert ("defragment" in str(cleaned["performed"]), cleaned["skipped"]) == (True, [])

        wait_for(lambda head=head, name=name: name in str(succeeds(head, "GET /head/files/unused")), "an unused file")
        succeeds(head, "DELETE /head/files/unused?force=1")
        assert not head.path(f"{head.store}/{name}").exists()


def test_each_role_lists_and_evicts_a_head_that_is_down(cluster):
    for number, head in enumerate(find_roles(cluster).values(), 1):
        uid = str(number) * 32
        key = succeeds(head, "GET /head/self")[head.uid]["ssh_public"]
        succeeds(head, "POST /heads", {"uid": uid, "ssh_public": key})
        wait_for(lambda head=head, uid=uid: uid in str(succeeds(head, "GET /heads/down")), "a down head", 60)
        assert [one["uid"] for one in succeeds(head, "DELETE /heads/down")] == [uid]


def test_each_role_leaves_with_the_last_write(cluster):
    for number, role in enumerate(find_roles(cluster)):
        head = find_roles(cluster)[role]
        image = succeeds(cluster.others(head)[0], "POST /images", {"name": f"last{number}"})
        succeeds(head, "POST /database/leave")
        wait_for(lambda head=head: Cluster(cluster.run, [head]).well(head), "the head to run alone", 60)
        assert image in succeeds(head, "GET /images")
        cluster.rejoin(head)
