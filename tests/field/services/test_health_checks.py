"""Services that run but do not answer, on a booted head with health checks."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.head import CONFIG, UNIT, wait_for
from tests.support.keys.pki import authority, certificate

pytestmark = pytest.mark.release

SERVER = """\
import http.server, os, socket, ssl, sys, time
kind, port = sys.argv[1], int(sys.argv[2])
if kind == "hangs-once" and not os.path.exists("/srv/hung"):
    open("/srv/hung", "w").close()
    kind = "hangs"
if kind == "hangs":
    listening = socket.create_server(("127.0.0.1", port))
    while True:
        time.sleep(60)
if kind == "slow":
    time.sleep(5)
server = http.server.HTTPServer(("127.0.0.1", port), http.server.SimpleHTTPRequestHandler)
if kind == "tls":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("/srv/server.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""
SERVICE = """\
[Service]
ExecStart=/usr/bin/python3 -I /srv/server.py {kind} {port}
WorkingDirectory=/srv/store
[Install]
WantedBy=multi-user.target
"""
SERVICES = {
    "hangs": (8001, "http = http://localhost:8001/"),
    "closed": (8002, "tcp = localhost:9002"),
    "tls": (8003, "http = https://localhost:8003/\nrestart = yes\ntimeout = 10s"),
    "slow": (8004, "http = http://localhost:8004/\nrestart = yes\nstart_period = 1min\ntimeout = 10s"),
    "hangs-once": (8005, "http = http://localhost:8005/\nrestart = yes"),
}
"""By what is wrong with each service: its port, and its health check."""
CHECK = "[check clusterware-{name}]\ninterval = 1s\ntimeout = 1s\nfailures = 2\nstart_period = 0s\n"


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head whose services all run, each with a health check."""
    one = heads.boot("checked")
    one.write("/srv/server.py", SERVER)
    one.write("/srv/server.pem", "")
    ca = authority("a company's CA")
    one.write("/srv/ca.pem", ca.pem)
    certificate(ca, names=["localhost"]).write(one.path("/srv/server.pem"))
    for name, (port, _) in SERVICES.items():
        one.write(f"/etc/systemd/system/clusterware-{name}.service", SERVICE.format(kind=name, port=port))
    one.systemctl("daemon-reload")
    one.systemctl("enable", "--quiet", "--now", *(f"clusterware-{name}" for name in SERVICES))
    # The agent would restart this service for a refused connection.
    wait_for(lambda: answers(one, "https://localhost:8003/"), "the service with TLS to listen")
    sections = [section(name, target) for name, (_, target) in SERVICES.items()]
    one.start_agent("[services]\nheal_backoff = 1s\n" + "".join(sections))
    yield one
    heads.shut_down(one)


def section(name: str, target: str) -> str:
    """The configuration of a service's health check; what `target` sets wins."""
    given = {line.partition(" ")[0] for line in target.splitlines()}
    defaults = CHECK.format(name=name).splitlines()
    return "\n".join([line for line in defaults if line.partition(" ")[0] not in given] + [target, ""])


def answers(head: Head, url: str) -> bool:
    """Return whether a service answers a request."""
    return head.run("curl", "-skf", "--max-time", "5", url, check=False).returncode == 0


def finding(head: Head, name: str) -> dict[str, Any] | None:
    """The finding about a service's health check, if it has failed."""
    found = json.loads(head.run("cw-headctl", "status", "--json", check=False).stdout)["findings"]
    subjects = {one["subject"]: one for one in found if one["check"] == "health checks" and one["level"] == "failed"}
    return subjects.get(f"clusterware-{name}")


def failed(head: Head, name: str, error: str = "") -> dict[str, Any]:
    """Wait for a finding with this error. A slow start can cause another error first. The service is still up."""
    found: dict[str, Any] = wait_for(
        lambda: (one := finding(head, name)) and error in one["detail"] and one, f"the check of {name} to fail: {error}"
    )
    rows = {row["name"]: row["status"] for row in head.api("GET", "/head/services").data}
    assert rows[f"clusterware-{name}"] == "up"
    return found


def test_a_service_that_accepts_connections_and_never_answers_is_up_with_a_finding(head: Head) -> None:
    """`systemctl` calls such a service active, and so does the agent; the finding names the error and the command."""
    pid = head.show("clusterware-hangs", "MainPID")
    found = failed(head, "hangs", "(http://localhost:8001/): no answer within 1 s")
    assert "`cw-headctl services restart clusterware-hangs`" in found["todo"]
    assert head.show("clusterware-hangs", "MainPID") == pid, "without `restart = yes` the agent restarts nothing"


def test_a_service_that_does_not_listen_on_its_port_fails_its_check(head: Head) -> None:
    failed(head, "closed", "the connection is refused: no process listens there")


def test_a_certificate_of_an_unknown_ca_is_told_and_causes_no_restart(head: Head) -> None:
    """A restart does not change who issued a certificate: the service would only be away again and again."""
    pid = head.show("clusterware-tls", "MainPID")
    found = failed(head, "tls", "its certificate is not valid here: unable to get local issuer certificate")
    assert "correct [check clusterware-tls]" in found["todo"]
    assert head.show("clusterware-tls", "MainPID") == pid


def test_a_service_that_starts_slowly_is_not_restarted_for_ever(head: Head) -> None:
    """systemd calls a Type=simple service active before it listens. It has `start_period` to answer."""
    head.systemctl("restart", "clusterware-slow")
    pid = head.show("clusterware-slow", "MainPID")
    wait_for(lambda: answers(head, "http://localhost:8004/"), "the slow service to answer")
    assert head.show("clusterware-slow", "MainPID") == pid
    assert finding(head, "slow") is None


def test_a_service_that_hangs_is_restarted_where_the_configuration_says_so(head: Head) -> None:
    wait_for(
        lambda: "Restarting service that fails its health check: clusterware-hangs-once" in head.journal(),
        "the restart",
    )
    wait_for(lambda: answers(head, "http://localhost:8005/"), "the service to answer")
    wait_for(lambda: finding(head, "hangs-once") is None, "the check to pass")


def test_an_ignored_finding_no_longer_makes_status_end_with_3(head: Head) -> None:
    """Until it is taken back; the agent's restart changes nothing."""
    ids = [failed(head, name)["id"] for name in ("hangs", "closed", "tls")]
    wait_for(lambda: finding(head, "hangs-once") is None, "the service to answer")
    status = [head.run("cw-headctl", "status", "--ignore", one, check=False) for one in ids]
    assert [done.returncode for done in status] == [3, 3, 0]
    shown = " ".join(status[-1].stdout.split())
    assert "Everything is well. ignored " in shown
    assert all(f"[{one}]" in shown for one in ids)
    head.systemctl("restart", UNIT)
    failed(head, "hangs")
    assert head.run("cw-headctl", "status").returncode == 0
    assert any(line.startswith("Finding ignored") and f"[{ids[0]}]" in line for line in head.journal().splitlines())
    assert head.run("cw-headctl", "status", "--unignore", ids[0], check=False).returncode == 3


def test_a_check_is_removed_with_a_reload(head: Head) -> None:
    failed(head, "closed")
    config = head.path(CONFIG).read_text()
    head.write(CONFIG, config.replace(section("closed", SERVICES["closed"][1]), ""))
    head.reload_agent()
    assert finding(head, "closed") is None


def test_a_ca_that_the_system_trusts_is_accepted(head: Head) -> None:
    """The daemon had no CAs of the system, so every https check without `ca` failed."""
    failed(head, "tls")
    head.run("sh", "-c", "cat /srv/ca.pem >> /etc/ssl/certs/ca-certificates.crt")
    wait_for(lambda: finding(head, "tls") is None, "the check to pass", 60)


def test_restarts_for_a_check_do_not_count_towards_the_start_limit(head, units):
    """At the limit, systemd ran OnFailure=, and a unit that required the service stayed down."""
    units.add("page", "ExecStart=/bin/touch /run/paged", load=False)
    limit = "StartLimitIntervalSec=1h\nStartLimitBurst=1\nOnFailure=page.service"
    name = units.run("clusterware-limited", unit=limit)
    units.run("accounting", unit=f"Requires={name}.service\nAfter={name}.service")
    pid = units.pid(name)
    head.write(CONFIG, head.path(CONFIG).read_text() + section("limited", "tcp = localhost:9002\nrestart = yes"))
    head.reload_agent()
    units.wait_restarted(name, pid)
    units.wait_restarted(name, units.pid(name))
    assert not head.path("/run/paged").exists()
    units.wait("accounting", "active")
