"""The requests on the page about the specification's endpoints get the printed responses from a real cluster."""

import json
import os
import re
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.demo import dev
from tests.demo.demo_site import TIMEOUT
from tests.demo.transcript import TEMPORARY_CODES
from tests.documents.endpoint_page import ENDPOINTS, SECTIONS, find_unlisted, read_samples
from tests.support.etcd.program import ETCD
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.etcd, pytest.mark.bus, pytest.mark.programs("curl")]

_VARYING_TEXTS = {
    "an ID": r"[0-9a-f]{32}",
    "a time": r"\d{4}-\d\d-\d\dT[\d:.]+Z",
    "a URL": r"https://[\w.]+:\d+",
    "a version": r"\d+\.\d+\.\d+",
    "a certificate": r"(?s)-----BEGIN CERTIFICATE-----\n.*",
}


@pytest.fixture
def site(monkeypatch):
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))  # curl needs a short socket path.
        (work / "etcd").symlink_to(ETCD)
        monkeypatch.setenv("PATH", f"{work}:{os.environ['PATH']}")
        site = dev.start_agents(stack, ["head1", "head2", "head3"], work, always_simulates=True)
        site.prepare()
        yield site


def normalize(value, key=""):
    """Replace what differs between two runs. All other values stay."""
    if isinstance(value, dict):
        return {name: normalize(item, name) for name, item in value.items()}
    if isinstance(value, list):
        items = [normalize(item) for item in value]
        return sorted(items, key=str) if key == "data" else items
    if isinstance(value, str):
        return next((name for name, pattern in _VARYING_TEXTS.items() if re.fullmatch(pattern, value)), value)
    return type(value) if key in ("took", "pid") else value


def list_fields(value, path=""):
    if isinstance(value, list):
        for item in value:
            yield from list_fields(item, f"{path}[]")
    elif isinstance(value, dict):
        for name, item in value.items():
            field = f"{path}.{name}".lstrip(".")
            yield field
            yield from list_fields(item, field)


def replay(site):
    """Bring the cluster into the situation of each sample. Yield its heading, the sample and the real response."""
    one, two, three = site.heads
    setup = re.findall(r"(?m)^    head1# (.*)", SECTIONS["Credentials"])
    variables = one.run("\n".join([f"set -e; cd {one.home}", *setup, "set | grep -E '^(auth|cert)='"]))
    places = {
        "https://head2:52390": two.request("GET", "/head/peerurl")["peer_url"],
        "/var/lib/clusterware-head-agent/head.pem": one.certificate,
        "/run/clusterware-head-agent.sock": two.socket,
    }

    def send(heading, number=0):
        sample = read_samples(heading)[number]
        script = f"cd {one.home}\n{variables}{sample.command}"
        for installed, temporary in places.items():
            script = script.replace(installed, temporary)

        def answer():
            response = json.loads(one.run(script))
            return None if response.get("code") in TEMPORARY_CODES else response

        return heading, sample, wait_for(answer, heading, TIMEOUT, pause=1)

    def list_states():
        return [head["state"] for head in (two.poll("/heads") or {}).values()]

    yield send("Responses and common errors")
    for path in ("/head/peerurl", "/head/services", "/database/clean", "/head/files/unused"):
        yield from (send(endpoint) for endpoint in ENDPOINTS if endpoint.endswith(path))

    one.power_off()
    three.power_off()
    wait_for(lambda: list_states().count("unknown") == 2, "head2 to be in the minority", TIMEOUT, pause=0.5)
    yield send("GET /heads/down", 1)

    one.power_on()
    three.power_on()
    site.wait_for_cluster(site.heads)
    three.power_off()
    wait_for(lambda: "down" in list_states(), "head3 to be down", TIMEOUT, pause=0.5)
    yield send("GET /heads/down")
    yield send("DELETE /heads/down")
    site.wait_for_cluster([one, two])
    yield send("POST /database/leave")


def test_each_sample_is_a_real_response_whose_fields_are_listed(site):
    sent = set()
    for heading, sample, response in replay(site):
        if heading in ENDPOINTS:
            assert find_unlisted(heading, list_fields(response)) == set(), heading
        if "only the first service" in SECTIONS[heading]:
            response["data"] = [min(response["data"], key=lambda service: service["name"])]
        assert normalize(sample.response) == normalize(response), f"{heading}: {json.dumps(response)}"
        sent.add(sample.command)

    assert sent == {sample.command for heading in SECTIONS for sample in read_samples(heading)}
