"""Each TLS context follows the configuration of the system's OpenSSL, whoever has built the Python."""

import json
import os
import re
import subprocess
import sys

import pytest

from tests.support.agents.daemon import ROOT

CONFIGURATION = """\
openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = policy
[policy]
"""
SHOW = """
import json, ssl
from agent.tls.system_policy import PolicyContext
context = PolicyContext(ssl.PROTOCOL_TLS_SERVER)
ciphers = [cipher["name"] for cipher in context.get_ciphers()]
print(json.dumps([ciphers, context.security_level, context.minimum_version.name]))
"""


def describe_context(tmp_path, policy):
    (tmp_path / "openssl.cnf").write_text(CONFIGURATION + policy)
    environment = {**os.environ, "OPENSSL_CONF": str(tmp_path / "openssl.cnf")}
    return json.loads(subprocess.check_output([sys.executable, "-c", SHOW], cwd=ROOT, env=environment))


def test_a_strict_policy_holds(tmp_path):
    policy = """
        CipherString = ECDHE-ECDSA-AES256-GCM-SHA384:@SECLEVEL=3
        Ciphersuites = TLS_AES_256_GCM_SHA384
        MinProtocol = TLSv1.3
    """
    ciphers = ["TLS_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"]
    assert describe_context(tmp_path, policy) == [ciphers, 3, "TLSv1_3"]


@pytest.mark.release
def test_a_policy_for_old_clients_holds_except_for_protocols_before_tls_1_2(tmp_path):
    ciphers, level, oldest = describe_context(tmp_path, "CipherString = AES128-SHA:@SECLEVEL=1\nMinProtocol = TLSv1\n")
    assert "AES128-SHA" in ciphers
    assert level == 1
    assert oldest == "TLSv1_2"


@pytest.mark.release
def test_a_policy_may_allow_no_cipher_of_tls_1_2(tmp_path):
    policy = "CipherString = @SECLEVEL=2:!ALL\nCiphersuites = TLS_AES_256_GCM_SHA384\n"
    ciphers, _, _ = describe_context(tmp_path, policy)
    assert [name for name in ciphers if not name.startswith("PSK-")] == ["TLS_AES_256_GCM_SHA384"]


def test_the_agent_makes_no_other_context():
    makes_one = re.compile(r"SSLContext\(|\(ssl\.SSLContext\):|create_default_context\(")
    found = [path.name for path in (ROOT / "agent").rglob("*.py") if makes_one.search(path.read_text())]
    assert found == ["system_policy.py"]


def test_no_context_lowers_the_oldest_protocol():
    sets_it = re.compile(r"\.minimum_version = (?!ssl\.TLSVersion\.TLSv1_3)")
    found = [path.name for path in (ROOT / "agent").rglob("*.py") if sets_it.search(path.read_text())]
    assert found == ["system_policy.py"]
