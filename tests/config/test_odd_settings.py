"""Settings that a library would refuse later, when nobody is watching."""

from pathlib import Path

import pytest

from agent.config import ConfigError, load
from agent.config.base_ini import BaseIni


@pytest.mark.parametrize(
    ("section", "key", "value"),
    [
        ("api", "url", "https://head1..cluster:52390"),
        ("api", "url", "https://k\u00f6pf:52390"),
        ("etcd", "endpoints", "https://a:2379, https://.b:2379"),
        ("files", "platform_url", f"https://{'a' * 64}/api"),
        ("files", "platform_url", "https://a\\b/api"),
        ("files", "platform_url", "https://a\u200db/api"),
    ],
)
def test_a_host_that_no_client_can_use_is_refused(section, key, value):
    with pytest.raises(ConfigError, match=rf"head-agent.ini:4: \[{section}\] {key}: .* is not allowed"):
        load(Path("head-agent.ini"), {}, f"[head]\nuid = {'1' * 32}\n[{section}]\n{key} = {value}\n")


def test_a_key_of_base_ini_loses_only_one_set():
    base = BaseIni(Path("/base.ini"), "set set a = 1\nset  set  set b = 2\nset c = /store\n")
    assert base.get("a") == ""
    assert set(base.possible_stores("c", Path("/default"))) == {Path("/store")}
    assert Path("/default") in base.possible_stores("d", Path("/default"))
