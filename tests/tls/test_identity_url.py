"""The address and the URL at which others reach this agent."""

import pytest

from agent.heads.certificate_findings import check_address
from agent.tls.identity import agent_url, select_address

BOTH = ("192.0.2.1", "198.51.100.1", "2001:db8::1")


@pytest.mark.parametrize(
    ("listen", "addresses", "url"),
    [
        (["[::]:52390"], BOTH, "https://192.0.2.1:52390"),
        (["[::]:52390"], ("2001:db8::1",), "https://[2001:db8::1]:52390"),
        (["0.0.0.0:443"], ("2001:db8::1", "192.0.2.1"), "https://192.0.2.1:443"),
        (["0.0.0.0:443"], ("2001:db8::1",), None),
        (["198.51.100.1:52390"], BOTH, "https://198.51.100.1:52390"),
        (["127.0.0.1:52390", "[2001:db8::1]:52391"], BOTH, "https://[2001:db8::1]:52391"),
        (["127.0.0.1:52390", "[::1]:52390"], BOTH, None),
        (["[::]:52390"], (), None),
        ([], BOTH, None),
    ],
)
def test_the_url_is_the_first_that_others_can_use(
    listen: list[str], addresses: tuple[str, ...], url: str | None
) -> None:
    assert agent_url(listen, addresses) == url


BMC, OLD, NEW = "192.168.5.2", "10.1.0.1", "10.1.0.9"


@pytest.mark.parametrize(
    ("addresses", "network", "former", "expected"),
    [
        pytest.param([BMC, OLD], None, [], BMC, id="the first one at the first start"),
        pytest.param([BMC, OLD], None, [OLD], OLD, id="the former one stays"),
        pytest.param([BMC], None, [OLD, OLD], BMC, id="another interface comes up first"),
        pytest.param([BMC, OLD], None, [OLD, BMC], OLD, id="the one at which it was reached returns"),
        pytest.param([BMC, NEW], None, [OLD], NEW, id="a new one in the same network"),
        pytest.param([BMC, OLD], [OLD], [BMC], OLD, id="the configured network counts more"),
        pytest.param([BMC], [], [OLD], None, id="none in the configured network"),
    ],
)
def test_a_head_keeps_its_address(
    addresses: list[str], network: list[str] | None, former: list[str], expected: str | None
) -> None:
    assert select_address(addresses, network, former) == expected


FIXED, AUTOMATIC, RENUMBERED, ELSEWHERE = "fd77::1", "fd77::a:0:1", "fd78::a:0:1", "2001:db8::1"


@pytest.mark.parametrize(
    ("addresses", "former", "expected"),
    [
        pytest.param([AUTOMATIC, FIXED], [], FIXED, id="at the first start"),
        pytest.param([AUTOMATIC, FIXED], ["fd77::a:0:2"], FIXED, id="although another one is more similar"),
        pytest.param([RENUMBERED, ELSEWHERE], [AUTOMATIC], ELSEWHERE, id="if its network is gone"),
        pytest.param([AUTOMATIC, FIXED], [AUTOMATIC], AUTOMATIC, id="not if it has one"),
        pytest.param([BMC, ELSEWHERE, AUTOMATIC], [FIXED], AUTOMATIC, id="not in another network"),
        pytest.param([BMC, RENUMBERED], [FIXED], RENUMBERED, id="not with another version of IP"),
    ],
)
def test_a_head_prefers_a_permanent_address(addresses: list[str], former: list[str], expected: str) -> None:
    assert select_address(addresses, None, former, {AUTOMATIC, RENUMBERED}) == expected


def test_an_address_that_will_expire_is_a_warning() -> None:
    assert check_address(FIXED, [FIXED, AUTOMATIC], {AUTOMATIC}) == []
    (finding,) = check_address(AUTOMATIC, [AUTOMATIC, BMC, FIXED], {AUTOMATIC})
    assert (finding.level, finding.cause) == ("warning", "address-expires")
    assert f"set {FIXED}/128 in [heads] network" in str(finding.todo)
