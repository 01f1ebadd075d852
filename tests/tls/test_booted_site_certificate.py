"""A site's certificate whose key is in a closed directory, under the agent's real user and sandbox."""

import json
import re

import pytest

from tests.support.heads.cluster import PORT
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


def test_the_advice_opens_the_directory_and_the_expiry_is_shown(heads):
    head = heads.boot("certified")
    head.run("systemd-sysusers")
    head.run("install", "-d", "-m", "710", "/etc/keys")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=spring -days 90"
    head.run("sh", "-c", f"{request} -keyout /etc/keys/site.key -out /etc/site.crt && chmod 644 /etc/keys/site.key")
    head.start_agent("[api]\ncertificate = /etc/site.crt\nkey = /etc/keys/site.key\n")

    def read_status():
        return json.loads(head.run("cw-headctl", "status", "--json", check=False).stdout)

    before = read_status()
    assert before["certificate"]["site"] is None
    (finding,) = (one for one in before["findings"] if one["cause"] == "certificate-unusable")
    assert "may not enter the directory /etc/keys." in finding["todo"]

    head.run("sh", "-c", finding["steps"][0]["line"])

    site = wait_for(lambda: read_status()["certificate"]["site"], "the certificate to be used")
    assert site["days"] == 89
    assert f"clients is good until {site['until'][:10]}" in head.run("cw-headctl", "status", check=False).stdout
    assert "89 days" in head.run("cw-headctl", "--all-heads", "status", check=False).stdout
    assert "spring" in head.run("openssl", "s_client", "-connect", f"localhost:{PORT}").stdout
    metrics = head.run("curl", "-s", "--unix-socket", "/run/clusterware-head-agent.sock", "http://head/metrics").stdout
    assert re.findall(r'expiry_timestamp_seconds\{certificate="(\w+)"', metrics).count("site") == 1
    heads.shut_down(head)
