"""Values as other programs print them, and as people type them."""

import hashlib
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from agent.base.checksums import parse_checksum
from agent.config import load
from agent.peers.head_record import HEADS
from agent.services.findings import find_own_patterns
from agent.tls.site_trust import client_context
from tests.support.agents.daemon import WITHOUT_SERVICES, Daemon, configure, ready
from tests.support.keys.pki import authority

pytestmark = pytest.mark.release

SHA256, SHA1 = hashlib.sha256().hexdigest(), hashlib.sha1(usedforsecurity=False).hexdigest()
BOM = "\N{ZERO WIDTH NO-BREAK SPACE}"


def pairs(digits: str, separator: str) -> str:
    return bytes.fromhex(digits).hex(separator)


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with ready(configure(tmp_path_factory.mktemp("forms")), program=WITHOUT_SERVICES) as daemon:
        yield daemon


@pytest.mark.parametrize(
    "text",
    [
        SHA256,
        f"{BOM}{SHA256.upper()}\r\n",
        f"{SHA256}  rocky 9.iso\n",
        f"{SHA256} *{SHA1}",
        f"\\{SHA256}  a\\\\b",
        f"SHA256 (rocky (1).iso) = {SHA256}",
        f"SHA2-256(stdin)= {SHA256}",
        f"(stdin)= {SHA256}",
        f"SHA-256: {SHA256}",
        f"sha256={SHA256}",
        f"SHA256          {SHA256.upper()}       C:\\rocky.iso",
        f"sha256 Fingerprint={pairs(SHA256, ':').upper()}",
        pairs(SHA256, " "),
    ],
)
def test_a_checksum_as_a_tool_prints_it_is_the_clean_one(text: str) -> None:
    assert str(parse_checksum(text)) == f"sha256:{SHA256}"
    assert HEADS.checks["key_sha256"](text) == SHA256


@pytest.mark.parametrize(
    "text", [f"sha1:{SHA256}", f"SHA3-256(a)= {SHA256}", f"blake3:{SHA256}", SHA256 * 2, f"{SHA256}  a\n{SHA256}  b"]
)
def test_another_algorithm_or_a_list_is_not_taken_for_a_checksum(text: str) -> None:
    assert parse_checksum(text) is None


async def test_keys_with_a_byte_order_mark_are_the_clean_ones(agent: Daemon, tmp_path: Path) -> None:
    (own,) = (await agent.data("GET", "/head/self")).values()
    for field in ("ca_pem", "ssh_public"):
        assert HEADS.checks[field](BOM + own[field].replace("\n", "\r\n")) == own[field]
    ca = tmp_path / "ca.pem"
    for comment in ("", "# Büro\n"):
        ca.write_text(comment + own["ca_pem"], "utf-8-sig", newline="\r\n")
        assert client_context(ca).get_ca_certs(binary_form=True) == [ssl.PEM_cert_to_DER_cert(own["ca_pem"])]


@pytest.mark.parametrize("between", ["", "\n", "# the second\n"])
def test_no_certificate_of_a_bundle_is_lost(tmp_path: Path, between: str) -> None:
    first = (authority("first").pem + between).encode()
    second = authority("second").pem
    bundle = tmp_path / "ca.pem"
    bundle.write_bytes(first + second.encode("utf-8-sig"))
    assert len(client_context(bundle).get_ca_certs()) == 2
    for end in (b"\0", b"\0\n"):  # As a program in C may write a string, and as an editor saves that.
        bundle.write_bytes(first + second.encode() + end)
        assert len(client_context(bundle).get_ca_certs()) == 2
    bundle.write_bytes(first + second.encode("utf-16"))
    with pytest.raises(ssl.SSLError):
        client_context(bundle)


def test_the_default_services_are_known_without_their_suffix() -> None:
    defaults = ["clusterware*", "httpd", "chronyd", "influxdb", "telegraf", "grafana-server"]
    assert find_own_patterns([*defaults, "nfs", "nfs.service"]) == ["nfs"]


@pytest.mark.parametrize(
    ("text", "rate"),
    [
        ("100MB/s", 100 * 2**20),
        ("100Mb/s", 12_500_000),
        ("100Mbit/s", 12_500_000),
        ("1 Gbit/s", 125_000_000),
        ("100mbps", 12_500_000),
        ("100MBps", 100 * 2**20),
        ("100Kb/s", 64 * 1024),
        ("100mb/s", 100 * 2**20),
        ("100Mb", 100 * 2**20),
    ],
)
def test_a_rate_in_bits_is_not_taken_for_bytes(tmp_path: Path, text: str, rate: int) -> None:
    config = load(tmp_path / "a.ini", {}, f"[head]\nuid = {'a' * 32}\n[files]\nfetch_rate = {text}\n")
    assert config.files.fetch_rate == rate


async def test_a_permission_may_have_any_letter_case(agent: Daemon) -> None:
    body = {"permissions": ["headsread", "HeadsRead", "images-write"]}
    assert (await agent.data("POST", "/head/token", body))["permissions"] == ["HeadsRead", "ImagesWrite"]


async def warnings(agent: Daemon, method: str, path: str, body: Any = None) -> list[str]:
    status, answer = await agent.ask(method, path, body)
    assert status < 300, answer
    return list(answer.get("meta", {}).get("warnings", ()))


@pytest.mark.parametrize(
    ("kind", "fields", "cause"),
    [
        ("image", {"parent": "bsae"}, "bsae"),
        ("image", {"content": {"filename": "absent.img"}}, "absent.img"),
        ("image", {"content": {"filename": "there.img", "chksum": f"md5:{'0' * 32}"}}, "chksum"),
        ("bootconfig", {"cmdline": "ro console=ttyS0\r"}, "carriage return"),
        ("bootconfig", {"cmdline": "ro\N{NO-BREAK SPACE}quiet"}, "no-break space"),
        ("bootconfig", {"cmdline": "root=http://head/api/v1/image/gone/content"}, "gone"),
        ("repo", {"urls": ["http://mirror/a\r"]}, "carriage return"),
    ],
)
async def test_every_way_to_write_gives_the_same_warning(
    agent: Daemon, kind: str, fields: dict[str, Any], cause: str
) -> None:
    (agent.directory / "store/there.img").write_bytes(b"\0")
    body, path = {"name": "one", **fields}, f"/{kind}/one"
    saved = await agent.data("GET", "/database/records") | {"records": [{"kind": kind, "uid": "1" * 32, "body": body}]}
    planned = (await agent.data("POST", "/database/load?dry_run=1", {"saved": saved}))["warnings"]
    (warning,) = await warnings(agent, "POST", f"/{kind}s", body)
    assert cause in warning
    assert planned == [f"{kind} one: {warning}"]
    for method in ("PUT", "PATCH"):
        assert await warnings(agent, "PUT", path, {"name": "one"}) == []
        assert await warnings(agent, method, path, body) == [warning]
    await agent.data("DELETE", path)


@pytest.mark.parametrize("way", ["PATCH", "PUT", "load", "partial-load"])
async def test_a_renamed_parent_stays_the_parent(agent: Daemon, way: str) -> None:
    uid = await agent.data("POST", "/images", {"name": f"base-{way}", "parent": "docker://rocky:9"})
    child = {"name": f"child-{way}", "parent": f"base-{way}", "frozen": True}
    assert await warnings(agent, "POST", "/images", child) == []
    saved = await agent.data("GET", "/database/records")

    async def parent() -> str:
        (image,) = (await agent.data("GET", f"/image/child-{way}")).values()
        return str(image["parent"])

    assert await parent() == f"base-{way}"
    renamed = {"name": f"rocky-{way}"}
    if way.isupper():
        assert await warnings(agent, way, f"/image/{uid}", renamed) == []
    else:
        others = [one for one in saved["records"] if one["uid"] != uid and way == "load"]
        records = [*others, {"kind": "image", "uid": uid, "body": renamed}]
        await agent.data("POST", "/database/load", {"saved": saved | {"records": records}})
    assert await parent() == uid
    assert (await agent.data("POST", "/database/load", {"saved": saved}))["written"] == 1
    assert await parent() == uid


async def test_a_loaded_boot_configuration_may_name_its_image(agent: Daemon) -> None:
    records = [
        {"kind": "bootconfig", "uid": "2" * 32, "body": {"name": "boot", "image": "named", "frozen": True}},
        {"kind": "image", "uid": "3" * 32, "body": {"name": "named"}},
    ]
    body = {"saved": await agent.data("GET", "/database/records") | {"records": records}}
    assert [(await agent.data("POST", "/database/load", body))["written"] for _ in range(2)] == [2, 0]
    assert (await agent.data("GET", "/bootconfig/boot"))["2" * 32]["image"] == "3" * 32
