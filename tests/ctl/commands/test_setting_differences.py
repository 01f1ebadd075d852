"""Which settings `config diff` shows."""

import pytest

from agent.config import load
from agent.config.description import describe
from agent.ctl.commands.shared.setting_differences import (
    HeadSettings,
    find_differences,
    find_masked,
    mask_for_comparison,
)


@pytest.fixture
def compare(tmp_path):
    """Compares heads with these files. The head N has the name headN and the address 10.0.0.N."""

    def find(*texts, witnesses=()):
        heads = {}
        for number, text in enumerate(texts, 1):
            path = tmp_path / f"{number}.ini"
            path.write_text(f"[head]\nuid = {number:032}\n{text}\n")
            settings = mask_for_comparison(describe(load(path, {})))
            heads[number] = HeadSettings(settings, [f"head{number}", f"10.0.0.{number}"], number in witnesses)
        return {f"{one.section}.{one.key}": list(one.values.values()) for one in find_differences(heads)}

    return find


@pytest.mark.parametrize(
    ("one", "two"),
    [
        ("", ""),
        ("", "[files]\nmin_age = 60min"),
        ("[services]\npatterns = a, b", "[services]\npatterns = b, a"),
        ("[etcd]\nclient_port = 22391\n[auth]\nssh_key = /etc/key", ""),
        ("[api]\nurl = https://a:1\nlisten = 10.0.0.1:1\nnames = a\ncertificate = /a.pem\nkey = /a.key", ""),
        ("[heads]\nnetwork = 10.0.0.1/32", "[heads]\nnetwork = 10.0.0.2/32"),
        ("[check dhcpd]\ntcp = 10.0.0.1:647", "[check dhcpd]\ntcp = 10.0.0.2:647"),
        ("[boot]\nurl = http://head1.cluster/boot", "[boot]\nurl = http://head2.cluster/boot"),
        ("[boot]\nurl = http://10.0.0.1/boot", "[boot]\nurl = http://10.0.0.1/boot"),
    ],
)
def test_what_means_the_same_or_belongs_to_one_head_is_left_out(compare, one, two):
    assert compare(one, two) == {}


@pytest.mark.parametrize(
    ("one", "two", "name"),
    [
        ("[services]\npatterns = nginx", "", "services.patterns"),
        ("[heads]\nnetwork = 10.0.0.0/24", "", "heads.network"),
        ("[check named]\ndns = localhost/a?type=SOA", "[check named]\ndns = localhost/a?type=A", "check named.dns"),
        ("[check dhcpd]\ntcp = 10.0.0.1:647", "[check dhcpd]\ntcp = 10.0.0.2:648", "check dhcpd.tcp"),
        ("[boot]\nurl = http://10.0.0.10/boot", "[boot]\nurl = http://10.0.0.20/boot", "boot.url"),
    ],
)
def test_any_other_difference_is_shown(compare, one, two, name):
    assert list(compare(one, two)) == [name]


def test_a_missing_check_shows_only_the_keys_that_are_set_and_no_secret(compare):
    found = compare("[check web]\nhttp = http://localhost/?token=walnut\nrestart = yes", "")
    assert found == {"check web.http": ["http://localhost/?***", None], "check web.restart": ["yes", None]}


@pytest.mark.parametrize(
    "query", ["walnut", "auth[id]=walnut", "a=1&walnut", 'a="walnut', "walnut==", "walnut=1", "a=b@walnut"]
)
def test_no_form_of_a_query_is_shown(compare, query):
    (url, _) = compare(f"[check web]\nhttp = http://localhost/?{query}", "")["check web.http"]
    assert "walnut" not in url


def test_a_setting_whose_mask_may_hide_a_difference_is_named():
    def make_head(url):
        return HeadSettings(
            mask_for_comparison([{"section": "check web", "key": "http", "value": url, "origin": "file"}])
        )

    heads = {"1": make_head("http://localhost/?service=web"), "2": make_head("http://localhost/?service=db")}

    assert find_differences(heads) == []
    assert find_masked(heads, []) == [("check web", "http")]
    assert find_masked({"1": heads["1"], "2": make_head("http://localhost/")}, []) == []


def test_a_witness_is_compared_only_in_what_it_uses(compare):
    site = "[services]\npatterns = nginx\n[check nginx]\ntcp = localhost:80\n[boot]\ndirectory = /srv/boot\n"
    slow = "[heartbeat]\ntimeout = 9s\n"
    assert compare(site, site, "", witnesses=[3]) == {}
    assert compare(site + slow, site + slow, "", witnesses=[3]) == {"heartbeat.timeout": ["9s", "9s", "5s"]}
