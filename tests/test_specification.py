"""The specification, ClusterWare's page "Head Node Endpoints", as tests in its order.

First come the four fields of a head's record. Then each of the ten endpoints has a class, which says what the endpoint
returns, what it changes, and who is refused. Most requests go over TLS to a whole agent in this process.

docs/reference/head-node-endpoints.md has all fields and errors, and where the agent differs from the specification.
docs/developers/architecture.md names the handlers. The folders beside this file test the corner cases.
"""

import pytest

from agent.config import load
from agent.records.record import Kind
from tests.support.agents.specified_head import Caller, OneOfThree, SpecifiedHead
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER
from tests.support.keys import pki, ssh

SSH_KEY = ssh.pair("ed25519").public
SERVICES = ["clusterware-a", "clusterware-b", "clusterware-head-agent", "httpd"]
EXPIRED_TOKEN = "e" * 32


@pytest.fixture
async def head(tmp_path):
    """A new head, alone and with an empty store."""
    async with SpecifiedHead(tmp_path).running() as head:
        yield head


def column(rows, field):
    return [row[field] for row in rows]


class TestHeadRecord:
    """The database has a record for each head, with `uid`, `ssh_public`, `description` and `ca_pem`."""

    async def test_uid_and_ssh_public_are_required(self, head):
        answer = await head.send(Caller.WRITER, "POST /heads", {})

        assert answer.error == "422 invalid"
        assert column(answer.body["errors"], "field") == ["uid", "ssh_public"]

    async def test_description_and_ca_pem_are_optional(self, head):
        answer = await head.send(Caller.WRITER, "POST /heads", {"uid": PEER, "ssh_public": SSH_KEY})

        assert answer.status == 201

    async def test_all_four_fields_are_stored(self, head):
        record = {"uid": PEER, "ssh_public": SSH_KEY, "description": "rack 2", "ca_pem": pki.authority("a CA").pem}

        await head.send(Caller.WRITER, "POST /heads", record)

        stored = (await head.send(Caller.READER, f"GET /head/{PEER}")).data[PEER]
        assert {field: stored[field] for field in record} == record

    async def test_uid_is_unique(self, head):
        answer = await head.send(Caller.WRITER, "POST /heads", {"uid": head.uid, "ssh_public": SSH_KEY})

        assert answer.status == 409

    def test_uid_usually_comes_from_base_ini(self, tmp_path):
        (tmp_path / "base.ini").write_text(f"head.uid = {ME}\n")
        (tmp_path / "head-agent.ini").write_text(f"[head]\nbase_ini = {tmp_path}/base.ini\n")

        assert load(tmp_path / "head-agent.ini", {}).head.uid == ME


class TestGetHeadsDown:
    """GET /heads/down lists the heads that are down. It needs a token with HeadsRead."""

    async def test_returns_the_down_heads_and_changes_nothing(self, head):
        await head.add_down_head(OTHER)

        answer = await head.send(Caller.READER, "GET /heads/down")

        assert column(answer.data, "uid") == [OTHER]
        assert set(await head.heads()) == {head.uid, OTHER}

    async def test_returns_an_empty_list_on_a_single_head(self, head):
        answer = await head.send(Caller.READER, "GET /heads/down")

        alone = {"standing": "alone", "verdict": "local", "unknown": []}
        assert answer.status == 200
        assert answer.body == {"success": True, "data": [], "meta": alone}
        assert answer.etag is None

    async def test_refuses_callers_without_the_permission(self, head):
        assert await head.refusal(Caller.STRANGER, "GET /heads/down") == "401 unauthenticated"
        assert await head.refusal(Caller.KNOWN_HEAD, "GET /heads/down") == "401 unauthenticated"
        assert await head.refusal(Caller.IMAGE_READER, "GET /heads/down") == "403 permission"


class TestDeleteHeadsDown:
    """DELETE /heads/down removes the heads that are down from the cluster. It needs a token with HeadsWrite."""

    async def test_removes_the_down_heads_and_returns_them(self, head):
        await head.add_down_head(OTHER)

        answer = await head.send(Caller.WRITER, "DELETE /heads/down")

        assert column(answer.data, "uid") == [OTHER]
        assert set(await head.heads()) == {head.uid}

    @pytest.mark.parametrize(("query", "dry_run"), [("", False), ("?dry_run=1", True)])
    async def test_spares_a_head_that_is_up(self, head, query, dry_run):
        answer = await head.send(Caller.WRITER, f"DELETE /heads/down{query}")

        assert answer.data == []
        assert answer.body["kept"] == []
        assert answer.body["meta"]["dry_run"] is dry_run
        assert set(await head.heads()) == {head.uid}

    async def test_refuses_callers_without_the_permission(self, head):
        assert await head.refusal(Caller.STRANGER, "DELETE /heads/down") == "401 unauthenticated"
        assert await head.refusal(Caller.KNOWN_HEAD, "DELETE /heads/down") == "401 unauthenticated"
        assert await head.refusal(Caller.READER, "DELETE /heads/down") == "403 permission"


@pytest.fixture
async def head_with_services(tmp_path):
    """All services are stopped and disabled. sshd is not one of ClusterWare's."""
    async with SpecifiedHead(tmp_path).running_with_services(*SERVICES, "sshd") as head:
        yield head


async def get_services(head):
    return {service["name"]: service for service in (await head.send(Caller.KNOWN_HEAD, "GET /head/services")).data}


async def post_services(head, status, *services):
    return await head.send(Caller.KNOWN_HEAD, "POST /head/services", {"status": status, "services": services})


class TestGetHeadServices:
    """GET /head/services lists ClusterWare's services as up or down. It is for other heads, which need no token."""

    @pytest.mark.bus
    async def test_returns_each_service_with_its_status(self, head_with_services):
        await post_services(head_with_services, "start", "httpd")

        services = await get_services(head_with_services)

        assert list(services) == SERVICES
        assert services["httpd"]["status"] == "up"
        assert services["httpd"]["pid"] > 0
        assert services["clusterware-a"]["status"] == "down"

    async def test_refuses_all_but_other_heads(self, head):
        assert await head.refusal(Caller.STRANGER, "GET /head/services") == "403 not-a-known-head"
        assert await head.refusal(Caller.WRITER, "GET /head/services") == "403 not-a-known-head"
        assert await head.refusal(Caller.SAME_HEAD, "GET /head/services") == "403 not-a-known-head"


class TestPostHeadServices:
    """POST /head/services runs the actions of `status` on `services`. It is for other heads, which need no token."""

    @pytest.mark.bus
    async def test_returns_the_result_of_each_action_in_order(self, head_with_services):
        status = "enable, start,reload,restart,stop,disable"

        answer = await post_services(head_with_services, status, "clusterware-b", "httpd.service")

        assert column(answer.data, "name") == ["clusterware-b", "httpd"]
        assert column(answer.data, "status") == ["down", "down"]
        for actions in column(answer.data, "actions"):
            assert column(actions, "action") == ["enable", "start", "reload", "restart", "stop", "disable"]
            assert column(actions, "result") == ["done"] * 6
            assert actions[0]["detail"] is None
            assert actions[0]["took"] >= 0

    @pytest.mark.bus
    async def test_changes_only_the_named_services(self, head_with_services):
        await post_services(head_with_services, "enable,start", "httpd")

        services = (await get_services(head_with_services)).values()
        assert [service["name"] for service in services if service["status"] == "up"] == ["httpd"]
        assert [service["name"] for service in services if service["enabled"] == "enabled"] == ["httpd"]

    @pytest.mark.bus
    async def test_changes_nothing_if_an_action_or_a_service_is_unknown(self, head_with_services):
        answer = await post_services(head_with_services, "stop,explode", "httpd", "sshd")
        later = await post_services(head_with_services, "start", "clusterware-a")  # A stop would come before it.

        assert answer.error == "422 invalid"
        assert column(answer.body["errors"], "field") == ["services[1]", "status"]
        assert later.status == 200
        assert "StopUnit" not in head_with_services.systemd.calls

    @pytest.mark.bus
    async def test_requires_a_status_and_at_least_one_service(self, head_with_services):
        for body, missing in (
            ({"services": ["httpd"]}, "status"),
            ({"status": "start"}, "services"),
            ({"status": "start", "services": []}, "services"),
        ):
            answer = await head_with_services.send(Caller.KNOWN_HEAD, "POST /head/services", body)

            assert answer.error == "422 invalid"
            assert column(answer.body["errors"], "field") == [missing]

    async def test_refuses_all_but_other_heads(self, head):
        assert await head.refusal(Caller.STRANGER, "POST /head/services") == "403 not-a-known-head"
        assert await head.refusal(Caller.WRITER, "POST /head/services") == "403 not-a-known-head"
        assert await head.refusal(Caller.SAME_HEAD, "POST /head/services") == "403 not-a-known-head"


class TestGetHeadPeerurl:
    """GET /head/peerurl shows the URL at which a new head joins the cluster. It is public."""

    async def test_returns_the_url_to_anyone(self, head):
        for caller in Caller:
            answer = await head.send(caller, "GET /head/peerurl")

            assert answer.data["peer_url"] == head.url


@pytest.fixture
async def files(head):
    """Fill the store: two files that objects need, an unused ISO, a dead upload, and a file that is open."""
    await head.put_needed_file("compute.iso")
    await head.put_needed_file("install.iso")
    head.put_file("rescue.iso")
    head.put_file("new.iso.part")
    with head.put_file("open").open():
        yield head.list_files()


class TestGetHeadFilesUnused:
    """GET /head/files/unused lists the files that nothing uses. It is for other heads, which need no token."""

    async def test_returns_the_unused_files_and_changes_nothing(self, head, files):
        answer = await head.send(Caller.KNOWN_HEAD, "GET /head/files/unused")

        assert sorted(column(answer.data, "filename")) == ["new.iso.part", "rescue.iso"]
        assert head.list_files() == files

    async def test_refuses_all_but_other_heads(self, head):
        assert await head.refusal(Caller.STRANGER, "GET /head/files/unused") == "403 not-a-known-head"
        assert await head.refusal(Caller.WRITER, "GET /head/files/unused") == "403 not-a-known-head"
        assert await head.refusal(Caller.SAME_HEAD, "GET /head/files/unused") == "403 not-a-known-head"


class TestDeleteHeadFilesUnused:
    """DELETE /head/files/unused moves the unused files to the trash. It is for other heads, which need no token."""

    async def test_removes_the_unused_files_and_returns_them(self, head, files):
        answer = await head.send(Caller.KNOWN_HEAD, "DELETE /head/files/unused")

        assert sorted(column(answer.data, "filename")) == ["new.iso.part", "rescue.iso"]
        assert answer.body["meta"]["files"] == 2
        assert head.list_files() == {"compute.iso", "install.iso", "open"}

    async def test_returns_the_unreferenced_files_that_it_kept(self, head, files):
        answer = await head.send(Caller.KNOWN_HEAD, "DELETE /head/files/unused")

        kept = [{"filename": "open", "reason": "is in use", "size": head.measure("open"), "command": None}]
        assert answer.body["kept"] == kept
        assert answer.body["meta"]["kept"] == kept

    async def test_changes_nothing_in_a_dry_run(self, head, files):
        answer = await head.send(Caller.KNOWN_HEAD, "DELETE /head/files/unused?dry_run=1")

        assert sorted(column(answer.data, "filename")) == ["new.iso.part", "rescue.iso"]
        assert head.list_files() == files

    async def test_refuses_all_but_other_heads(self, head):
        assert await head.refusal(Caller.STRANGER, "DELETE /head/files/unused") == "403 not-a-known-head"
        assert await head.refusal(Caller.WRITER, "DELETE /head/files/unused") == "403 not-a-known-head"
        assert await head.refusal(Caller.SAME_HEAD, "DELETE /head/files/unused") == "403 not-a-known-head"


@pytest.fixture
async def leftovers(head):
    """Give a clean something to do: a dead upload and an expired token."""
    head.put_file("a.part")
    await head.add_expired_token(EXPIRED_TOKEN)


class TestGetDatabaseClean:
    """GET /database/clean shows what a clean would do. It needs a token with HeadsRead."""

    async def test_returns_the_plan_and_changes_nothing(self, head, leftovers):
        plan = (await head.send(Caller.READER, "GET /database/clean")).data

        assert set(plan) == {"plan", "actions", "findings", "totals"}
        assert set(plan["actions"][0]) == {"action", "kind", "target", "reason", "bytes"}
        assert column(plan["actions"], "target") == ["a.part", EXPIRED_TOKEN]
        assert head.list_files() == {"a.part"}
        assert await head.records.get(Kind.TOKEN, EXPIRED_TOKEN) is not None

    async def test_refuses_callers_without_the_permission(self, head):
        assert await head.refusal(Caller.STRANGER, "GET /database/clean") == "401 unauthenticated"
        assert await head.refusal(Caller.KNOWN_HEAD, "GET /database/clean") == "401 unauthenticated"
        assert await head.refusal(Caller.IMAGE_READER, "GET /database/clean") == "403 permission"


class TestPostDatabaseClean:
    """POST /database/clean cleans the database. It needs a token with HeadsWrite."""

    async def test_returns_what_it_performed(self, head, leftovers):
        plan = (await head.send(Caller.READER, "GET /database/clean")).data

        done = (await head.send(Caller.WRITER, "POST /database/clean", {"plan": plan["plan"]})).data

        assert set(done) == {*plan, "performed", "skipped", "backup"}
        assert column(done["performed"], "target") == ["a.part", EXPIRED_TOKEN]
        assert done["backup"]["name"].endswith("Z.db")

    async def test_removes_the_leftovers(self, head, leftovers):
        await head.send(Caller.WRITER, "POST /database/clean")

        assert head.list_files() == set()
        assert await head.records.get(Kind.TOKEN, EXPIRED_TOKEN) is None

    async def test_refuses_callers_without_the_permission(self, head):
        assert await head.refusal(Caller.STRANGER, "POST /database/clean") == "401 unauthenticated"
        assert await head.refusal(Caller.KNOWN_HEAD, "POST /database/clean") == "401 unauthenticated"
        assert await head.refusal(Caller.READER, "POST /database/clean") == "403 permission"


class TestPostDatabaseLeave:
    """POST /database/leave takes the answering head out of its cluster. It is for other heads, which need no token.

    The cluster is a fake here. tests/cluster/lifecycle/test_membership_changes.py has leaves with a real etcd.
    """

    async def test_returns_who_left_and_who_remains(self, tmp_path):
        head = await OneOfThree.create(tmp_path)

        answer = await head.send("POST /database/leave")

        assert answer.data["left"] == ME
        assert set(answer.data["remaining"]) == {PEER, OTHER}
        assert answer.data["cluster"] != CLUSTER

    async def test_removes_the_head_from_the_cluster_and_restarts_its_agent(self, tmp_path):
        head = await OneOfThree.create(tmp_path)

        await head.send("POST /database/leave")

        assert {record.uid for record in await head.store.list_records(Kind.HEAD)} == {PEER, OTHER}
        assert {member.head_uid for member in head.database.etcd_members} == {PEER, OTHER}
        assert head.restarts == 1

    async def test_fails_on_a_single_head(self, head):
        answer = await head.answer("POST", "/database/leave", status=409)  # On the Unix socket: it knows no other head.

        assert answer["code"] == "alone"

    async def test_fails_if_the_heads_share_no_database(self, head):
        assert await head.refusal(Caller.KNOWN_HEAD, "POST /database/leave") == "409 never-joined"

    async def test_refuses_all_but_other_heads(self, head):
        assert await head.refusal(Caller.STRANGER, "POST /database/leave") == "403 not-a-known-head"
        assert await head.refusal(Caller.WRITER, "POST /database/leave") == "403 not-a-known-head"
        assert await head.refusal(Caller.SAME_HEAD, "POST /database/leave") == "403 not-a-known-head"
