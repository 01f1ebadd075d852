"""The name in another head's peer URL must resolve to the address at which its etcd listens."""

import socket
from contextlib import nullcontext

import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from agent.base.errors import Conflict, Unavailable
from agent.cluster.join.names import check_cluster_names
from agent.cluster.join.protocol import JoinResponse
from agent.heads.name_findings import check_names, find_wrong_names, name_checks
from agent.tls.cluster_members import ClusterMembers, Head
from tests.cluster.join.test_join import Cluster

RIGHT, CAMPUS, CAMPUS6, OWN, FOREIGN = "10.1.0.2", "192.0.2.2", "2001:db8::2", "10.1.0.1", "198.51.100.2"
RECORDED = "127.0.0.2"
NAT = "0.0.0.0"
"""No head has this address, and it is not a loopback address, but a connection to it stays on this machine."""
THIS = Head("", addresses=(OWN,), url="https://head1:52390", peer_url="https://head1:52392")
OTHER = Head("", addresses=(RIGHT, CAMPUS, CAMPUS6), url="https://head2:52390", peer_url="https://head2:52392")


@pytest.fixture
def dns(monkeypatch):
    """The addresses of each name."""
    table = {"head1": ["127.0.1.1"]}
    look_up = socket.getaddrinfo

    def resolve(host, port, **options):
        if host not in table:
            raise socket.gaierror
        return [row for address in table[host] for row in look_up(address, port, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    return table


@pytest.fixture
def absent():
    """A head at whose recorded address nothing listens, and a function that opens the port of one of its URLs."""
    with socket.socket() as agent, socket.socket() as etcd:
        sockets = {"url": agent, "peer_url": etcd}
        for one in sockets.values():
            one.bind((RECORDED, 0))
        urls = {field: f"https://head2:{one.getsockname()[1]}" for field, one in sockets.items()}
        yield Head("", addresses=(RECORDED,), **urls), lambda field: sockets[field].listen()


async def examine(*, are_up=True, **others):
    members = ClusterMembers("cluster", "this", {"this": THIS, **others}, {}, 1)
    (check,) = name_checks(lambda: members, lambda: members.heads if are_up else ["this"])
    return (await check.run()).findings


@pytest.mark.parametrize(
    ("listens", "resolved"),
    [
        (RIGHT, [CAMPUS]),
        (RIGHT, [CAMPUS, CAMPUS6]),
        (RIGHT, [CAMPUS6]),
        ("fd00::2", [RIGHT]),
        (RIGHT, [OWN]),
        (RIGHT, ["127.0.1.1"]),
    ],
)
async def test_a_wrong_name_is_reported_with_both_addresses_and_the_cure(dns, listens, resolved):
    other = replace(OTHER, addresses=(listens, *OTHER.addresses))
    dns["head2"] = resolved
    (finding,) = await examine(other=other)
    assert (finding.level, finding.items) == ("failed", ("head2",))
    assert (
        f"head2 resolves to {' and '.join(resolved)}, but that head's etcd listens only at {listens}" in finding.detail
    )
    assert f"/etc/hosts on all heads: `{listens} head2`" in finding.todo
    dns["head2"] = [listens]
    assert not await examine(other=other)


@pytest.mark.parametrize(
    ("others", "resolved"),
    [
        pytest.param({}, [CAMPUS], id="a single head with its own name at 127.0.1.1"),
        pytest.param({"other": OTHER}, [RIGHT], id="a cluster with the own name at 127.0.1.1"),
        pytest.param({"other": OTHER}, [CAMPUS6, CAMPUS, RIGHT], id="the right address among others"),
        pytest.param({"other": replace(OTHER, peer_url=None)}, [CAMPUS], id="the site's etcd"),
        pytest.param({"other": replace(OTHER, peer_url=f"https://{RIGHT}:52392")}, [CAMPUS], id="an address"),
        pytest.param({"other": replace(OTHER, addresses=())}, ["127.0.0.1"], id="--dev"),
    ],
)
async def test_these_raise_nothing(dns, others, resolved):
    dns["head2"] = resolved
    assert not await examine(**others)


def test_an_address_that_no_head_has_is_only_a_warning_because_the_record_may_be_outdated():
    (finding,) = check_names({}, wrong=find_wrong_names([OTHER], {"head2": [FOREIGN]}))
    assert finding.level == "warning"
    assert FOREIGN in finding.detail
    assert finding.todo.startswith("unless a head has just got that address")


async def test_a_name_that_does_not_resolve_hides_no_wrong_one(dns):
    dns["head2"] = [CAMPUS]
    third = Head("", addresses=("10.1.0.3",), url="https://head3:52390", peer_url="https://head3:52392")
    (finding,) = await examine(other=OTHER, third=third)
    assert finding.items == ("head3", "head2")
    assert "`10.1.0.3 head3`" in finding.todo
    assert f"`{RIGHT} head2`" in finding.todo


@pytest.mark.parametrize("port", ["url", "peer_url"])
@pytest.mark.parametrize("resolved", [NAT, OWN], ids=["behind NAT", "moved to a survivor"])
async def test_the_name_of_a_head_is_reported_only_while_it_runs(dns, absent, resolved, port):
    other, listen = absent
    dns["head2"] = [resolved]
    assert not await examine(other=other, are_up=False)
    assert await examine(other=other, are_up=True)
    listen(port)
    assert await examine(other=other, are_up=False)  # The wrong name may be why it seems down.


async def test_a_name_at_which_nat_leads_to_the_agent_raises_nothing(dns):
    dns["head2"] = [NAT]
    with socket.create_server(("127.0.0.1", 0)) as agent:
        assert not await examine(other=replace(OTHER, url=f"https://head2:{agent.getsockname()[1]}"))


async def test_a_replacement_at_the_address_of_a_dead_head_does_not_pass_for_it(dns, absent):
    dead, listen = absent
    listen("url")
    dns["head2"] = [OWN]
    assert not await examine(dead=dead, new=Head("", addresses=dead.addresses), are_up=False)
    cluster = JoinResponse("cluster", "e7cd", to_builtins({"dead": dead, "survivor": replace(THIS, peer_url=None)}))
    await check_cluster_names(replace(Cluster().request, addresses=dead.addresses), cluster, "survivor")


@pytest.mark.parametrize("port", ["url", "peer_url"])
async def test_a_name_that_leads_to_a_survivor_refuses_a_join_only_while_its_head_runs(dns, absent, port):
    other, listen = absent
    request = Cluster().request
    cluster = JoinResponse("cluster", "e7cd", to_builtins({"other": other, "survivor": THIS}))
    dns.update(head1=[OWN], head2=[OWN])
    await check_cluster_names(request, cluster, "survivor")
    with pytest.raises(Conflict, match=f"head2 resolves to {OWN}"):
        await check_cluster_names(request, cluster, "other")
    listen(port)
    with pytest.raises(Conflict, match=f"head2 resolves to {OWN}"):
        await check_cluster_names(request, cluster, "survivor")


async def test_a_head_does_not_join_a_cluster_whose_name_it_resolves_wrongly(dns):
    request = Cluster().request
    cluster = JoinResponse("cluster", "e7cd", {"other": to_builtins(OTHER)})
    dns["head2"] = [CAMPUS]
    with pytest.raises(Conflict, match=f"head2 resolves to {CAMPUS}.*`{RIGHT} head2`"):
        await check_cluster_names(request, cluster, "other")
    await check_cluster_names(replace(request, uid="other"), cluster, "other")
    await check_cluster_names(replace(request, url=OTHER.url), cluster, "other")
    for resolved in (RIGHT, FOREIGN):
        dns["head2"] = [resolved]
        await check_cluster_names(request, cluster, "other")


@pytest.mark.parametrize(
    ("resolved", "answers", "site_etcd", "is_refused"),
    [
        (CAMPUS, True, False, True),
        (CAMPUS, False, False, True),
        (FOREIGN, False, False, True),
        (FOREIGN, True, False, False),
        (RIGHT, True, False, False),
        (CAMPUS, True, True, False),
    ],
)
async def test_a_cluster_refuses_a_head_whose_name_it_resolves_wrongly(dns, resolved, answers, site_etcd, is_refused):
    cluster = await Cluster(site_etcd=site_etcd).start()
    cluster.newcomer.answer = None if answers else Unavailable("no answer")
    dns["head2"] = [resolved]
    request = replace(cluster.request, url=OTHER.url, addresses=OTHER.addresses)
    refusal = pytest.raises(Conflict, match=f"head2 resolves to {resolved}.*`{RIGHT} head2`")
    with refusal if is_refused else nullcontext():
        await cluster.join_server.add_head(request, None)
    assert (request.uid in cluster.registry.members.heads) != is_refused
