"""An operator reads the journals of all heads, and compares their settings, from one of them."""

import json
import re
import subprocess
from contextlib import contextmanager
from itertools import product
from urllib.parse import quote

import pytest

from agent.web.connections.event_streams import WRITE_TIMEOUT
from tests.demo.throwaway import furnish
from tests.support.heads.cluster import PORT, STATE, Cluster
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

CONFIG = "[services]\npatterns = clusterware-d*\n[access]\naddresses = all\n"
"""The agent does not supervise itself, and trusts an address as far as it can."""
AS_OPERATOR = ("setpriv", "--reuid=imre", "--regid=imre", "--init-groups")
CHECK = "[check clusterware-dns]\nhttp = http://localhost/?key=walnut\n"


@pytest.fixture(scope="module")
def site(heads):
    """head3 has a check, and its join's output is in /root/joined. The operator imre may not read the journal."""
    one, two, three = machines = heads.boot_all("head1", "head2", "head3")
    furnish(two)
    cluster = Cluster(heads, config=CONFIG)
    cluster.start([one, two])
    three.start_agent(CONFIG + CHECK)
    three.run("sh", "-c", f"{one.run('cw-headctl', 'token', '--join').stdout.strip()} > /root/joined")
    cluster.heads.append(three)
    one.run("useradd", "--groups", "clusterware-admin", "imre")
    cluster.settled(seconds=60)
    yield cluster
    heads.shut_down_all(machines)


def ctl(head, *words, status=0):
    done = head.run(*AS_OPERATOR, "cw-headctl", *words, check=False)
    assert done.returncode == status, done
    return done


def read_json(done):
    return [json.loads(line) for line in done.stdout.splitlines()]


def add_repo(head, name):
    head.run("cw-headctl", "repos", "add", name)
    wait_for(lambda: name in head.journal(), "its line")


def test_the_lines_of_all_heads_are_merged_by_time(site):
    one, two, three = site.heads
    order = [two, one, three, two]
    for number, head in enumerate(order):
        add_repo(head, f"merged{number}")

    lines = read_json(ctl(one, "logs", "--all-heads", "--audit", "--json", "-n", "4"))

    assert [line["NAME"] for line in lines] == [f"merged{number}" for number in range(4)]
    assert [(line["head"], line["head_name"]) for line in lines] == [(head.uid, head.name) for head in order]
    until = ("--audit", "--json", "--until", f"@{int(lines[2]['__REALTIME_TIMESTAMP']) / 1e6}")
    assert read_json(ctl(one, "logs", "--all-heads", *until, "-n", "2")) == lines[1:3]
    assert [line["NAME"] for line in read_json(two.run("cw-headctl", "logs", *until, "-n", "1"))] == ["merged0"]
    text = ctl(one, "logs", "--all-heads", "--since", "1h").stdout
    assert re.search(r"(?m)^\w+ \d+ [\d:]+ head3 clusterware-head-agent\[\d+\]: Change applied: .* merged2$", text)
    assert "head2 systemd[1]: Started" in text


@pytest.mark.parametrize(
    "options",
    [[], ["-p", "warning"], ["--audit"], ["--peer", "head1"], ["--head-uid", "head1"], ["--unit", "clusterware-d*"]],
)
def test_another_head_selects_the_lines_that_its_own_command_does(site, options):
    one, two, _ = site.heads
    two.systemctl("restart", "clusterware-dns")
    ctl(one, "--head", "head2", "services", "restart", "clusterware-dhcpd", "nosuch", status=2)
    ctl(one, "--head", "head2", "services", "restart", "clusterware-dhcpd")

    def list_cursors(done):
        return [line["__CURSOR"] for line in read_json(done)]

    def is_same():
        local = list_cursors(two.run("cw-headctl", "logs", "--json", *options))
        return local and list_cursors(ctl(one, "logs", "--head", "head2", "--json", *options)) == local

    wait_for(is_same, "the same lines")


def test_a_cursor_whose_line_is_gone_loses_no_other_line(site):
    one = site.heads[0]
    for name in ("first", "second"):
        add_repo(one, name)
    first, second = (line["__CURSOR"] for line in read_json(ctl(one, "logs", "--audit", "--json", "-n", "2")))
    gone = re.sub(r";([mt])=(\w+)", lambda time: f";{time[1]}={int(time[2], 16) + 1:x}", first[first.index(";b=") :])

    for cursor, lines in product((first, gone.lstrip(";")), (0, 1)):
        url = f"http://head/head/services/journal?agent=1&audit=1&lines={lines}&cursor={quote(cursor)}"
        events = one.run("curl", "-sS", "--unix-socket", "/run/clusterware-head-agent.sock", url).stdout
        assert re.findall(r'"__CURSOR": ?"([^"]+)"', events) == [second][:lines]


def test_an_operator_needs_no_access_to_the_journal_and_gets_no_secret(site):
    one, two, _ = site.heads
    assert "Agent started" in ctl(one, "logs").stdout
    assert "\n-- Subject: " in ctl(one, "logs", "--head", "head2", "--explain").stdout
    two.run("sh", "-c", "echo 'it has password=walnut' | systemd-cat -t cw-headctl sh -c 'cat; sleep 1' walnut")
    wait_for(lambda: "password=***" in ctl(one, "logs", "--all-heads").stdout, "the line")
    assert "walnut" not in ctl(one, "logs", "--all-heads", "--json").stdout


@pytest.mark.parametrize(
    "option",
    [("-p", "loud"), ("--since", "soon"), ("-n", "some"), ("-n", "9" * 30), ("--request", "a\nb"), ("--unit", "dhcpd")],
)
def test_a_wrong_filter_is_one_error_of_usage(site, option):
    assert len(ctl(site.heads[0], "logs", "--all-heads", *option, status=2).stderr.splitlines()) == 1


def test_one_audit_line_has_the_operator_the_action_and_the_service(site):
    one = site.heads[0]
    ctl(one, "--head", "head2", "services", "stop", "clusterware-dhcpd")
    line = "imre on head1 asked to stop clusterware-dhcpd"
    wait_for(lambda: line in ctl(one, "logs", "--all-heads", "--audit").stdout, "the line")
    ctl(one, "--head", "head2", "services", "start", "clusterware-dhcpd")


@pytest.mark.parametrize("path", ["/head/config", "/head/services/journal?agent=1"])
def test_only_a_certificate_opens_the_settings_and_the_journal(site, path):
    one, _, three = site.heads
    curl = ("curl", "-sk", "--noproxy", "*", "-w", "\n%{http_code}", f"https://{three.address}:{PORT}{path}")
    assert one.run(*curl).stdout.endswith("\n403")
    answer = one.run(*curl, "--cert", f"{STATE}/head.pem").stdout
    assert answer.endswith("\n200")
    assert "walnut" not in answer


def test_the_join_and_the_command_show_the_setting_that_differs(site):
    one, _, three = site.heads
    done = ctl(one, "config", "diff", status=3)
    rows = [re.split(r"\s{2,}", line) for line in done.stdout.splitlines()]
    assert rows == [
        ["SETTING", "head1", "head2", "head3"],
        ["[check clusterware-dns] http", "(missing)", "(missing)", "http://localhost/?***"],
    ]
    assert three.path("/root/joined").read_text().endswith(done.stdout)


@contextmanager
def following(head, options="--audit"):
    """Follow some lines of all heads. Yields a function that waits for a text."""
    argv = head.argv("sh", "-c", f"exec cw-headctl logs --all-heads {options} --follow -n 0 > /root/followed 2>&1")
    output = head.write("/root/followed", "")

    def wait_for_text(text):
        wait_for(lambda: text in output.read_text(), f"{text} to be printed", 60)
        return output.read_text()

    with subprocess.Popen(argv):
        try:
            yield wait_for_text
        finally:
            head.kill_entered()


def test_a_head_that_is_away_is_named_and_followed_again_when_it_is_back(site):
    one, two, three = site.heads
    with following(one) as wait_for_text:
        for head in site.heads:
            wait_for(lambda head=head: head.run("pgrep", "-f", "journalctl.*--follow", check=False).stdout, "a reader")
        add_repo(two, "before")
        wait_for_text("repository before")
        one.run("cw-headctl", "heads", "maintenance", "head3", "--for", "1h")
        three.systemctl("stop", "clusterware-head-agent.socket", UNIT)
        wait_for_text("head3: cannot read the journal")

        logs = ctl(one, "logs", "--all-heads", status=3)
        assert logs.stderr.startswith("cw-headctl: head3: cannot read the journal")
        assert " head2 " in logs.stdout
        diff = json.loads(ctl(one, "config", "diff", "--json", status=3).stdout)
        assert (diff["differences"], list(diff["failed"])) == ([], [three.uid])

        add_repo(two, "meanwhile")
        wait_for_text("repository meanwhile")
        three.systemctl("start", "clusterware-head-agent.socket", UNIT)
        wait_for(lambda: three.api("POST", "/repos", {"name": "missed"}).status == 201, "head3 to write")
        wait_for_text("head3: it answers again")
        add_repo(three, "afterwards")
        printed = wait_for_text("repository afterwards")
    one.run("cw-headctl", "heads", "maintenance", "head3", "--end")
    site.settled(seconds=60)
    assert len(re.findall("Change applied: .* repository missed", printed)) == 1
    assert printed.count("repository before") == 1
    assert printed.count("cannot read the journal") == 1


def test_the_first_line_of_a_head_is_printed_although_its_agent_has_restarted(site):
    one, two, _ = site.heads
    with following(one, "--priority crit") as wait_for_text:
        wait_for(lambda: two.run("pgrep", "-f", "journalctl.*crit.*--follow", check=False).stdout, "a reader")
        two.systemctl("stop", "clusterware-head-agent.socket", UNIT)
        two.run("sh", "-c", "echo meanwhile | systemd-cat -p crit -t cw-headctl sh -c 'cat; sleep 1'")
        two.systemctl("start", "clusterware-head-agent.socket", UNIT)
        assert wait_for_text(": meanwhile").count(": meanwhile") == 1
    site.settled(seconds=60)


def test_a_reader_that_waits_loses_no_line(site):
    """A pager reads nothing for longer than an agent keeps a stream."""
    one, two, _ = site.heads
    for head in (one, two):
        head.run("sh", "-c", "seq -f 'flood %g' 3000 | systemd-cat -t cw-headctl sh -c 'cat; sleep 1'")
    wait_for(lambda: "flood 3000" in two.run("journalctl", "-t", "cw-headctl", "-n", "1").stdout, "the lines")
    read_late = f"set -o pipefail; cw-headctl logs --all-heads -n all | (sleep {WRITE_TIMEOUT + 5}; cat)"

    done = one.run(*AS_OPERATOR, "bash", "-c", read_late)

    for head in (one, two):
        assert re.findall(rf" {head.name} .*: flood (\d+)", done.stdout) == [str(n) for n in range(1, 3001)]
