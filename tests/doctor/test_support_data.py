"""Secrets are masked in a support report."""

import json

import pytest

from agent.doctor.support_data import redact_findings, redact_secrets

KEY = "MC4CAQAwBQYDK2VwBCIEIHunter2Hunter2Hunter2Hunter2\nHunter2Hunter2Hunter2"
PEM = f"-----BEGIN PRIVATE KEY-----\n{KEY}\n-----END PRIVATE KEY-----"
JWT = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJIdW50ZXIyIn0.Hunter2-Hunter2_Hunter2"


@pytest.mark.parametrize(
    "planted",
    [
        f"Authorization: Bearer {JWT}",
        "authorization: Basic Hunter2Hunter2==",
        "Authorization: Hunter2",
        '{"Authorization": "Bearer Hunter2"}',
        "{'Authorization': 'Digest username=\"a\", response=\"Hunter2\"'}",
        "Cookie: session=Hunter2; other=Hunter2",
        "sent bearer Hunter2, and got 401",
        f"echo {JWT} | cw-headctl join https://10.0.0.1:52390 --token-file -",
        "platform_url = https://admin:Hunter2@base.example:443/api/v1",
        "cannot reach http://admin:Hun/ter2:Hunter2@base.example",
        "https://Hunter2@base.example/api",
        "password = Hunter2 and Hunter2",
        "  db_passwd: Hunter2",
        "reason='x' password='two Hunter2' next=1",
        json.dumps({"api_key": 'a"Hunter2', "user": "x"}),
        "GET /api?token=Hunter2&limit=3",
        "curl --password Hunter2 --retry 3",
        "client_secret=Hunter2",
        "http = http://localhost:8086/query?u=admin&p=Hunter2&token=/Hunter2",
        "http = http://localhost/health?Hunter2",
        "http = http://localhost/health?auth[id]=Hunter2&Hunter2==",
        "# password = two Hunter2",
        "pwd=Hunter2",
        "key = Hunter2",
        "X-Api-Key: Hunter2",
        "/run/secrets/api_key: Hunter2",
        "passphrase: Bad address Hunter2",
        "password: Bad message.Hunter2",
        "/etc/host_key: Permission denied, password: Hunter2",
        PEM,
        f"ssh_public={PEM!r} was refused",
        json.dumps({"ca_pem": PEM}),
        PEM.partition("\n-----END")[0],
        PEM.replace("PRIVATE", "OPENSSH PRIVATE"),
    ],
)
def test_secrets_are_masked(planted: str) -> None:
    text = f"2026-12-19T10:00:00+0000 agent[1]: before\n{planted}\n2026-12-19T10:00:01+0000 agent[1]: after\n"
    masked = redact_secrets(text)
    assert "unter2" not in masked
    assert "***" in masked
    assert "agent[1]: before" in masked
    assert "agent[1]: after" in masked


@pytest.mark.parametrize(
    "text",
    [
        "ssh_key = /etc/ssh/ssh_host_ed25519_key",
        "platform_token = /etc/clusterware-head-agent/platform.token",
        "Peer refused peer=10.1.2.3 code=not-a-known-head url=https://10.1.2.3:52390/heads",
        "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----",
        "the token has expired",
        "ssh_key = /etc/ssh/ssh_host_ecdsa_key: No such file or directory",
        "platform.token: Permission denied",
        "open /etc/pki/server.key: no such file or directory. Retrying",
    ],
)
def test_other_text_is_not_changed(text: str) -> None:
    assert redact_secrets(text) == text


def test_a_finding_about_a_key_can_be_read() -> None:
    line = "failed   SSH key, /etc/ssh/host_key: cannot be used, password: {}\n"
    assert redact_findings(line.format("Hunter2"), ["this head", "/etc/ssh/host_key"]) == line.format("***")


def test_the_name_of_a_misspelt_setting_is_no_secret() -> None:
    line = "slurmctld: error: _parse_next_key: Parsing error at unrecognized key: SchedulerTyp\n"
    assert redact_secrets(line) == line
    assert redact_secrets("unrecognized key: a81f09c2d77e") == "unrecognized key: ***"


@pytest.mark.release
@pytest.mark.parametrize("piece", ["-", "a.", "a://", "--a", " ", "#", "?a", "key", 'key="', "eyJ", "bearer"])
def test_a_long_line_is_read_in_one_pass(piece):
    """A pattern that reads it again from each start would need hours, and so meet the time limit of a test."""
    assert redact_secrets(piece * 100_000 + "? password=hunter2").endswith("***")
