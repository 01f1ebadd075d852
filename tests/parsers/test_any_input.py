"""For any input, each parser returns or raises its declared error. `tests/files` has the parsers of stored files."""

import asyncio
import base64
import bz2
import gzip
import lzma
import mmap
import struct
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import dns.message
import dns.rrset
import msgspec
import pytest
from cryptography import x509
from hypothesis import strategies as st

from agent.base.api.json_codec import JSON_ERRORS, encode_json
from agent.base.checksums import parse_checksum, parse_sha256
from agent.base.disks.mounts import find_missing_mount
from agent.base.errors import BadRequest, InvalidValue, RangeNotSatisfiable, Unauthorized
from agent.base.host.addresses import host_names
from agent.base.host.versions import describe_unsupported
from agent.base.state_file import JsonStateFile
from agent.base.text import forms
from agent.base.text.advice import Message, ctl, read_steps
from agent.base.text.forms import FormError
from agent.base.text.token_file import find_token
from agent.cluster.etcd_member.bolt_file import read_applied_index
from agent.cluster.etcd_member.raft_log import is_raft_learner
from agent.cluster.etcd_member.settings import permanent_settings
from agent.cluster.etcd_member.versions import version_problem
from agent.config import ConfigError, load
from agent.config.base_ini import BaseIni
from agent.config.editor import set_key
from agent.config.sections import REPEATED, SECTIONS, keys
from agent.config.system_files import unit_pattern_regex
from agent.ctl.commands.objects.upload.stream_check import StreamCheck
from agent.ctl.host.host_findings import parse_units
from agent.ctl.host.start_steps import StartStep, list_step_files
from agent.doctor.support_data import redact_secrets
from agent.files.platform import answers
from agent.files.references.roots import host_formats
from agent.files.references.roots.host_paths import StoreLocator
from agent.heartbeat import message as heartbeat
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, REPOS
from agent.images.validation.html_pages import is_html_page
from agent.log.journal_query import range_options
from agent.log.sanitize import sanitize_lines
from agent.peers.head_record import HEADS
from agent.records.etcd.errors import parse_error
from agent.records.etcd.key_layout import KeyLayout
from agent.services.actions.request import parse_request
from agent.services.health.dns_query import DnsQuery
from agent.services.health.udp_probes import _read_ntp
from agent.services.journal.excerpt import select_excerpt
from agent.services.journal.reader import parse_entry
from agent.services.saved_state import SavedStateFile
from agent.services.wire import ServiceAction
from agent.systemd.units import Unit
from agent.tls.ca_certificates import parse_cas
from agent.tls.key_checks import check_ca_pem, ssh_fingerprint
from agent.tls.peer_certificate import PeerCertificate
from agent.tokens.ssh_keys import UnusableKey, parse_verification_key
from agent.tokens.token_id import read_token_id
from agent.web.cluster.forwarding import parse_operator
from agent.web.request.json_bodies import parse_object
from agent.web.request.token_claims import read_claims
from agent.web.transfer.digests import parse_digests
from agent.web.transfer.file_response import select_range
from tests.parsers.inputs import binaries, documents, encoded, lines, overwritten, texts, values
from tests.support.any_input import for_any
from tests.support.keys.pki import authority
from tests.support.keys.ssh import pair
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release

UID = "a" * 32
SHA256 = "0123456789abcdef" * 4
JWT = f"eyJhbGciOiJIUzI1NiJ9.eyJleHAiOjF9.{'s' * 43}"
CA = authority()
SSH_KEYS = [pair(kind).public for kind in ("ed25519", "p256")]
FILE = {"filename": "a/b.iso", "size": 7, "chksum": f"sha256:{SHA256}", "mtime": "2024-08-02"}
ADVICE = Message(t"see {Path('/a')}, then run `{ctl('status', root=True).then(ctl('doctor'))}`")
INI_LINES = (
    *("[files]", 'root = "/srv/a b"  # c', "keep = a*, b.iso ; c", "  d.iso \\", "min_age = 1h 30min", "reserve = 2%"),
    *("[services]\npatterns = [a*, 'b[0-9]']", "[check a]\ntcp = a:1", "[heartbeat]\ninterval: 1", "# root = /a"),
    "[access]\nknown_heads = yes",
)
SETTINGS = (
    *("1h 30min", "1.5 MiB", "100Mb/s", "2%", "/srv/a", "yes", "10.1.0.0/16", "[::]:80, 10.0.0.1:80", "a.b:80"),
    *("https://a.b:80", "http://[::1]:80/a?b", "dns://a/b.c?type=SOA", "tftp://a/b%20c", "2xx, 401-403", "a[0-9]*"),
)
SETTING_TYPES = [spec.metadata["kind"] for section in SECTIONS | REPEATED for spec in keys(section).values()]


class Parser(NamedTuple):
    """A function of one input, and the errors that it declares. With `file`, it gets the path of the input."""

    parse: Callable[[Any], object]
    errors: tuple[type[Exception], ...] = ()
    file: str = ""


def use_setting(text):
    """Parse a text as each type of value. The libraries must accept the host of a valid URL."""
    for kind in SETTING_TYPES:
        try:
            value = kind.parse(text)
        except ValueError:
            continue
        kind.format(value)
        if kind is keys("api")["url"].metadata["kind"] and value:
            x509.DNSName(urlsplit(value).hostname or "")
        if kind is keys("check")["tcp"].metadata["kind"] and value:
            urlsplit(f"//{value}").hostname.encode("idna")
        if kind is keys("services")["patterns"].metadata["kind"]:
            list(map(unit_pattern_regex, value))


def load_config(text):
    load(Path("/none/head-agent.ini"), {}, f"[head]\nuid = {UID}\nbase_ini = /none/base.ini\n{text}")


def load_base_ini(path):
    load(Path("/none/head-agent.ini"), {}, f"[head]\nbase_ini = {path}\n[state]\ndirectory = /none/state")


def find_stores(text):
    BaseIni(Path("/none/base.ini"), text).possible_stores("storage.path", Path("/none"))


def find_mount(table, path):
    """Use the input as one table, beside a valid other one."""
    system = path.parents[table.count("/")]
    for name, text in {"etc/fstab": "a /none/a b\n", "proc/self/mountinfo": "2 1 8:1 / / rw - a b rw\n"}.items():
        if name != table:
            (system / name).parent.mkdir(parents=True, exist_ok=True)
            (system / name).write_text(text)
    find_missing_mount(Path("/none/a/b"), system)


def locate_host_paths(parse, content):
    locator = StoreLocator(["/none/store"], content)
    for _, path in parse(content):
        locator.locate(path)


def load_saved_state(path):
    """What is loaded must be usable."""
    saved = SavedStateFile(JsonStateFile(DISKS, path))
    asyncio.run(saved.load())
    for until in saved.state.paused.values():
        datetime.fromtimestamp(until, UTC)
    for request in saved.state.sequences.values():
        assert list(map(ServiceAction, request.actions))


def read_page(content):
    objects, fields = answers.parse_page(bytearray(content))
    answers.check_complete(fields, len(objects), 1)


def read_record(schema, body):
    encode_json(schema.read_new(body))


def make_dns_answer(query):
    answer = dns.message.make_response(dns.message.from_wire(query.packet))
    answer.answer.append(dns.rrset.from_text("a.b.", 1, "IN", "SOA", "a.b. c.b. 1 2 3 4 5"))
    answer.use_edns()
    return answer.to_wire()[2:]  # Without the ID, which is random.


def make_bolt_file():
    """Two meta pages, and a leaf with the bucket `meta`, whose only page is inline."""

    def leaf(key, value):
        return struct.pack("=8xHH4x4xIII", 2, 1, 16, len(key), len(value)) + key + value

    meta = struct.pack("=I4xI4xQ24xQ", 0xED0CDAED, mmap.PAGESIZE, 2, 1)
    checksum = 0xCBF29CE484222325
    for byte in meta:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    page = (bytes(16) + meta + struct.pack("=Q", checksum)).ljust(mmap.PAGESIZE, b"\0")
    return 2 * page + leaf(b"meta", bytes(16) + leaf(b"consistent_index", (7).to_bytes(8)))


def protobuf(*fields):
    """Encode small integers and short bytes as the fields 1, 2 and so on."""
    return b"".join(
        bytes([number << 3, value]) if isinstance(value, int) else bytes([number << 3 | 2, len(value)]) + value
        for number, value in enumerate(fields, 1)
    )


def is_learner(path):
    return is_raft_learner(path.parents[2], 5, 1)


DNS_QUERY = DnsQuery("a.b", "SOA")
RAFT_RECORD = protobuf(2, 0, protobuf(1, 1, 1, protobuf(0, 3, 5)))
RAFT_LOG = len(RAFT_RECORD).to_bytes(8, "little") + RAFT_RECORD
RAFT_SNAPSHOT = protobuf(0, protobuf(b"", protobuf(protobuf(4, 5), 1)))
BASE_INI = lines(
    *("[app:main]", "[DEFAULT]", "[pipeline:main]\npipeline = a b", "[app:b]", "use = config:a.ini", "a = /a/../b"),
    *(f"head.uid = {UID}", "storage.path = %(here)s/%(a)s", "set storage.path = '/a' # b", "get storage.path = a"),
    *("set set a =", "etcd.peer_url = http://a:b@c", "  more", "= a"),
)


def follow_pipe(content):
    check = StreamCheck()
    for block in (content[:5], content[5:]):
        check.feed(block)
    return check.unfinished_format


# Each row has inputs, and the parsers that get them.
PARSERS = {
    "forms": (
        texts("1h 30min", "1.5 MiB", "100Mb/s", "1 Gbps", "['a', \"b\"; c]", "yes", f"urn:uuid:{UID}", "HTTP://a/"),
        *(Parser(parse, (ValueError,)) for parse in (forms.parse_duration, forms.parse_size, forms.parse_rate)),
        Parser(forms.parse_boolean, (ValueError,)),
        *map(Parser, (forms.split_list, forms.unquote, forms.normalize_uid, forms.normalize_url)),
    ),
    "settings": (texts(*SETTINGS), Parser(use_setting)),
    "head-agent.ini": (
        lines(*INI_LINES),
        Parser(load_config, (ConfigError,)),
        Parser(lambda text: set_key(text, "files", "root", "/a #b")),
        Parser(lambda text: set_key("", "files", "keep", text), (FormError,)),
    ),
    "base.ini": (
        encoded(BASE_INI),
        Parser(load_base_ini, (ConfigError,), "base.ini"),
        Parser(lambda content: find_stores(content.decode(errors="surrogateescape")), (FormError,)),
    ),
    "tables of the system": (
        encoded(
            lines(
                *("30 2 8:1 /none /none/a\\040b rw shared:2 - btrfs a rw,subvol=/a", "2 1 8:1 / / rw - a b rw"),
                *("a /none/a\\040b xfs nofail 0 0", "10.0.0.1 a a.b # c", "search b.c. d"),
            )
        ),
        *(Parser(partial(find_mount, table), (), table) for table in ("etc/fstab", "proc/self/mountinfo")),
        Parser(lambda path: host_names("a.b", path, path), (), "hosts"),
    ),
    "mounts and exports of the head": (
        encoded(
            lines(
                *('"/none/store/a b"\\040 *(ro) \\', "[Mount]", "What=%S/../../none/store/%m%% \\", "# a"),
                "2 1 8:1 /a /none rw - xfs b rw",
            )
        ),
        Parser(partial(locate_host_paths, host_formats.iter_fstab_sources)),
        Parser(partial(locate_host_paths, host_formats.iter_exports)),
        Parser(partial(locate_host_paths, host_formats.iter_unit_sources)),
    ),
    "token file": (
        st.one_of(
            encoded(texts(JWT, f'{{"access_token": "{JWT}", "refresh": "a"}}', f"# a\nBearer {JWT[:30]}\n{JWT[30:]}")),
            binaries(JWT.encode("utf-16"), JWT.encode("utf-16-be")),
        ),
        Parser(find_token, (FormError,)),
    ),
    "checksums": (
        texts(f"sha256:{SHA256}", f"{SHA256}  a.iso", f"SHA256 (a) = {SHA256}", f"sha1 Fingerprint={'ab:' * 19}ab"),
        Parser(parse_checksum),
        Parser(parse_sha256, (ValueError,)),
    ),
    "output of programs": (
        texts("etcd Version: 3.5.16", "3.6.0-rc.1", "Id=a.service\nA=b\n\nId=c", "password=a Authorization: Bearer b"),
        Parser(partial(describe_unsupported, "etcd")),
        Parser(lambda text: version_problem(text, "3.5.0", text)),
        *map(Parser, (parse_units, redact_secrets, sanitize_lines, read_token_id)),
    ),
    "unit files": (
        texts('ReadWritePaths="-/a b" /c\nLoadCredential=a:/b%%\nExecStart=\nExecStart=:/bin/a b'),
        Parser(partial(list_step_files, StartStep("any", ("ReadWritePaths", "LoadCredential", "ExecStart")))),
    ),
    "headers and parameters": (
        texts(f"sha-256=:{base64.b64encode(bytes(32)).decode()}:, a=:AA==:", "bytes=1-5", "1h", "2026-01-01T00:00:00Z"),
        Parser(lambda text: parse_digests([("Repr-Digest", text)]), (InvalidValue,)),
        Parser(lambda text: select_range(text, 3), (RangeNotSatisfiable,)),
        Parser(parse_operator),
        Parser(partial(range_options, None)),
    ),
    "uploaded files": (
        binaries(
            gzip.compress(b"a", mtime=0) + bytes(3) + bz2.compress(b"a") + lzma.compress(b"a", preset=0),
            b"070701" + b"0" * 104 + bytes(2) + bytes.fromhex("502a4d180100000061 28b52ffd200109000061"),
            b'HTTP/2 404\n\n<?xml version="1.0"?><!-- a --><html>',
            "<!DOCTYPE html>".encode("utf-16"),
        ),
        Parser(follow_pipe),
        Parser(is_html_page),
    ),
    "request body": (
        st.one_of(documents({"a": [1, {"b": "c"}], "d": 1.5}), binaries('{"a":1,"a":1}'.encode("utf-16"))),
        Parser(parse_object, (BadRequest,)),
    ),
    "service request": (
        values({"status": ["stop", "start"], "services": ["a", "a*"]}, {"status": "restart", "services": "a.service"}),
        Parser(lambda body: parse_request(body, {"a.service": "a.service"}), (InvalidValue,)),
    ),
    "records": (
        values(
            {"name": "a", "description": "b", "content": FILE},
            {"name": "a", "kernel": FILE, "initramfs": FILE, "cmdline": "a=b", "image": UID},
            {"name": "a", "iso": FILE, "urls": ["http://a/b"]},
            {"uid": UID, "url": "https://a:1", "addresses": ["10.0.0.1", "fd00::1"], "key_sha256": SHA256},
        ),
        *(Parser(partial(read_record, schema), (InvalidValue,)) for schema in (IMAGES, BOOTCONFIGS, REPOS, HEADS)),
    ),
    "claims": (
        values({"iss": UID, "aud": "c", "sub": "root", "perms": ["a"], "exp": 1, "nbf": 1.5, "jti": "a"}),
        Parser(lambda payload: read_claims(payload | {"iss": UID}, "c"), (Unauthorized,)),
    ),
    "keys": (
        st.one_of(
            texts(*SSH_KEYS, CA.pem),
            overwritten(CA.der).map(
                lambda der: f"-----BEGIN CERTIFICATE-----\n{base64.encodebytes(der).decode()}-----END CERTIFICATE-----"
            ),
        ),
        Parser(parse_verification_key, (UnusableKey,)),
        Parser(check_ca_pem, (ValueError,)),
        *map(Parser, (ssh_fingerprint, parse_cas)),
    ),
    "certificate": (overwritten(CA.der), Parser(PeerCertificate.from_der)),
    "heartbeat": (
        documents({"head": UID, "boot": "a", "seq": 1, "heard": {UID: 1}, "stopped": {UID: ["a", 1]}, "protocol": 1}),
        Parser(heartbeat.decode, (BadRequest,)),
    ),
    "advice": (
        values(msgspec.json.decode(msgspec.json.encode(ADVICE.steps))),
        Parser(lambda steps: str(Message.from_steps(read_steps(steps), str(ADVICE)))),
    ),
    "platform": (
        documents(
            {"success": True, "data": {UID: {"uid": UID, "iso": FILE}}, "meta": {"total": "1", "next": None}},
            {"success": True, "data": [UID, {"uid": "b" * 32}], "pages": 1},
            {"success": False, "reason": "a"},
        ),
        Parser(read_page, (ValueError,)),
        Parser(lambda content: answers.parse_object(bytearray(content), UID), (ValueError,)),
        Parser(lambda content: answers.failure_reason(bytearray(content))),
    ),
    "journal": (
        documents({"MESSAGE": "error: token=a", "PRIORITY": "3", "_PID": None}, {"MESSAGE": [[97, 255], "b"]}),
        Parser(lambda line: select_excerpt(Unit("a.service"), [parse_entry(line)]), (ValueError, *JSON_ERRORS)),
    ),
    "state files": (
        documents(
            {
                "boot": 1,
                "failures": {"a.service": {"since": 1, "stopped": True}},
                "restarts": {"a.service": [1.5]},
                "paused": {"*": 1.5},
                "sequences": {"a": {"units": ["a.service"], "actions": ["stop", "start"], "began": 1.5}},
            }
        ),
        Parser(load_saved_state, (), "services.json"),
        Parser(lambda content: permanent_settings(content.decode(errors="replace"))),
    ),
    "answers of etcd": (
        st.one_of(
            documents({"error": {"grpc_code": 1, "message": "a"}}, {"error": "a", "message": "a", "code": 1}),
            binaries(b"/generation/a/record/image/b", b"/generation/a/name/image/b"),
        ),
        *map(Parser, (parse_error, partial(KeyLayout("/").parse_key, "a"))),
    ),
    "database of etcd": (overwritten(make_bolt_file()), Parser(read_applied_index, (OSError, ValueError), "db")),
    "log of etcd": (
        st.one_of(overwritten(RAFT_LOG), binaries(RAFT_LOG, RAFT_SNAPSHOT)),
        Parser(is_learner, (), "a/member/wal/0-0.wal"),
        Parser(is_learner, (), "b/member/snap/0-1.snap"),
    ),
    "answers over UDP": (
        st.one_of(overwritten(make_dns_answer(DNS_QUERY)), binaries(make_dns_answer(DNS_QUERY), b"\x24\1" + bytes(46))),
        Parser(lambda packet: DNS_QUERY.read_answer(DNS_QUERY.packet[:2] + packet)),
        Parser(lambda packet: _read_ntp(packet, packet[24:32])),
    ),
}


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("parsers")


# The agent only prints such a warning. The tests' default would raise it.
@pytest.mark.filterwarnings("ignore::UserWarning:agent.tls")
@pytest.mark.parametrize("name", PARSERS)
@for_any(data=st.data())
def test_a_parser_returns_or_raises_its_declared_error(directory, name, data):
    inputs, *parsers = PARSERS[name]
    content = data.draw(inputs)
    for parser in parsers:
        argument = content
        if parser.file:
            argument = directory / parser.file
            argument.parent.mkdir(parents=True, exist_ok=True)
            argument.write_bytes(content)
        with suppress(*parser.errors):
            parser.parse(argument)


def test_the_binary_samples_are_valid(tmp_path):
    """Otherwise their changed copies would end at the first check."""
    (tmp_path / "db").write_bytes(make_bolt_file())
    assert read_applied_index(tmp_path / "db") == 7
    log = tmp_path / "member/wal/0-0.wal"
    log.parent.mkdir(parents=True)
    log.write_bytes(RAFT_LOG)
    assert is_learner(log) is True
    assert DNS_QUERY.read_answer(DNS_QUERY.packet[:2] + make_dns_answer(DNS_QUERY)).error is None
