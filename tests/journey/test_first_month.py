"""An administrator's first month: the tutorial and each how-to guide, as printed, on the same three heads.

Of alternatives she takes one. The tutorial's image is tiny, and `min_age` is short, so that a month passes in minutes.
Run it with `-s` to read her terminal.
"""

import json
import os
import re

import pytest

from agent import __version__
from tests.journey.machines import boot_machines
from tests.journey.page import Page
from tests.journey.reader import SECONDS, Reader
from tests.journey.shell import OPERATOR, WORK
from tests.journey.week import CRON_JOB, STORE, Week
from tests.support.booted import packages
from tests.support.booted.installing import NAME, answering
from tests.support.booted.own_files import retire
from tests.support.booted.qemu_node import add_port, boot_node
from tests.support.documents import ROOT
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import STATE, Cluster, says_removed, stop_with_etcd
from tests.support.heads.head import CONFIG, wait_for
from tests.support.heads.network import NETWORK

pytestmark = [
    pytest.mark.release,
    pytest.mark.alone,  # On a busy machine, the agent rightly warns that it is slow.
    pytest.mark.timeout(1800),
    pytest.mark.programs("qemu-system-x86_64", "mksquashfs", "rsync"),
]

NEXT_VERSION = re.sub(r"\.(\d+)\.", lambda minor: f".{int(minor[1]) + 1}.", __version__)
SHARE = f"/usr/share/{NAME}"
# On a slow machine, a state that she causes lasts long enough for its finding to be logged.
HEAD_IS_DOWN = "Head is down|Heartbeats do not reach a head|Finding raised.*cause=(head|member)-down"
MEMBERSHIP = (  # The run that confirms a finding of one join may meet her next join.
    "Cluster formed|Joined a cluster|Left the cluster"
    "|Finding raised.*cause=(two-members|member-missing|member-without-vote)"
)
HEAD3_IS_REFUSED = (
    "Certificate of a client refused|code=not-a-known-head|^head3: .*(no quorum|removed from its cluster)"
)
REMOVED_ETCD_PANICS = (  # etcd-io/etcd#21966: any head may ask the member for its status in that moment.
    f"^head3: systemd: {NAME}-etcd.service: Failed with result 'exit-code'"
    "|^head3: .*Service failed.*failed to find local ID"
)
NOT_RHEL = "these heads have Debian"
ALTERNATIVES = {"how-to/ansible.md", "how-to/existing-site.md", "how-to/move-the-store.md"}
"""The pages that are no part of a first month. Each has a test of its own, named after it."""


def test_the_first_month(tmp_path):
    with Heads(installed=False) as run:
        heads = boot_machines(run, tmp_path)
        month = Month(run, Reader(heads), *heads)
        pages = {
            "tutorial/first-node.md": month.tutorial,
            "how-to/install.md": month.install,
            "how-to/cluster.md": month.cluster,
            "how-to/images.md": month.images,
            "how-to/boot-a-node.md": month.boot_a_node,
            "how-to/services.md": month.services,
            "how-to/monitor.md": month.monitor,
            "how-to/troubleshoot.md": month.troubleshoot,
            "how-to/clean-up.md": month.clean_up,
            "how-to/call-the-api.md": month.call_the_api,
            "how-to/recover.md": month.recover,
            "how-to/upgrade-or-remove.md": month.upgrade_and_remove,
        }
        assert {f"how-to/{path.name}" for path in (ROOT / "docs/how-to").iterdir()} - set(pages) == ALTERNATIVES
        for name, follow in pages.items():
            with month.she.reads(name) as page:
                follow(page)
            if follow == month.clean_up:  # Now the heads have all that a site runs every week.
                Week(run, month.she, heads).live()
    assert not month.she.faults, "\n\n".join(month.she.faults)


def checksum(head, path):
    return head.run("sha256sum", path).stdout.split()[0]


def names(head, kind):
    return {one["name"] for one in head.api("GET", f"/{kind}").data.values()}


def unused(head):
    return {file["filename"] for file in head.api("GET", "/head/files/unused").data}


def kinds_to_clean(head):
    return {action["kind"] for action in head.api("GET", "/database/clean").data["actions"]}


def uid(head):
    return head.path(f"{STATE}/uid").read_text().strip()


class Month:
    """One method for each page. What it does beside the page's commands, the page tells in words."""

    def __init__(self, run: Heads, she: Reader, one: Head, two: Head, three: Head) -> None:
        self.run = run
        self.she = she
        self.one = one
        self.two = two
        self.three = three
        self.all = [one, two, three]

    def tutorial(self, page: Page) -> None:
        she = self.she
        one = self.one
        she.skips("make deb", because="the tests have built the package")
        for words in ("apt-get update", "apt-get install make", "install ./build", "install nginx"):
            she.types(words)
        assert "all well" in she.types("cw-headctl setup")
        she.installed = [one]
        for words in ("examples=", "nginx-nodes.conf", "cp $examples/nginx-boot", "grep -q", "services reload"):
            she.types(words)
        she.skips("mmdebstrap --variant", because="`node` has a tiny system")
        for words in ("mksquashfs node", "images add", "bootconfigs add"):
            she.types(words)
        assert she.types("ls /srv/boot").split() == ["boot.ipxe", "image", "initramfs", "kernel"]
        assert f"NODE image {checksum(one, f'{WORK}/node.squashfs')}" in she.types("qemu-system-x86_64 -m")
        wait_for(lambda: "Everything is well." in one.run("cw-headctl", "status", check=False).stdout, "ready", SECONDS)
        assert "Everything is well." in she.types("cw-headctl status")

    def install(self, page: Page) -> None:
        she = self.she
        one = self.one
        she.skips(f"dnf install ./{NAME}-0", f"dnf install ./{NAME}-cockpit", "cockpit.socket", because=NOT_RHEL)
        for head in (self.two, self.three):
            assert "cw-headctl setup" in she.types(f"install ./{NAME}_", head)
            she.types("cw-headctl setup --store", head)
        she.types("setfacl", self.three)
        she.installed = list(self.all)
        for head in self.all:
            head.uid = uid(head)
            she.types("usermod", head)
        assert "nginx" in she.runs("cw-headctl services", one, user=OPERATOR)
        she.skips("cw-headctl doctor", because="tests/packaging/test_directory.py has a directory service")
        she.skips("install -m", "cw-adminctl", "--platform-url", "accept-empty", because="these heads have no platform")
        for head in self.all:
            she.edits(head, "[files]\nmin_age = 2s")
            assert "reload" in she.types("cw-headctl setup", head)
        assert "Agent started" in she.types("cw-headctl logs")
        she.types("systemctl stop")
        assert one.run("cw-headctl", "status", check=False).returncode != 0
        assert one.run("systemctl", "is-active", "clusterware-head-agent", check=False).stdout.strip() == "inactive"
        she.types("systemctl start")
        she.types("cockpit")
        assert list(one.path("/usr/share/cockpit").glob("clusterware*/manifest.json"))

    def cluster(self, page: Page) -> None:
        she = self.she
        one, two, three = self.all
        network = f"{NETWORK}.0/24"
        she.skips("port=52390", "port=52392", "firewall-cmd --reload", because="she uses ufw")
        she.runs("apt-get install ufw", one)
        she.types("ufw allow", own={"10.1.0.0/16": network})
        for head in self.all:
            she.types("systemctl mask", head)
            she.types("install etcd-server", head)
            she.edits(head, page.file("[heads]").replace("10.1.0.0/16", network))
            she.types("cw-headctl setup", head)
        she.expects(MEMBERSHIP, because="starts, joins or leaves a cluster")
        for head in (two, three):
            self.join(head, she.types("token --join"))
        self.settle(one, two, three)
        assert "1 may fail" in she.types("cw-headctl status")
        assert "chronyd" in she.types("--head head2 services")
        assert "head3" in she.types("--all-heads services")
        she.expects(HEAD3_IS_REFUSED, because="A removed head that still runs has no quorum, and is refused")
        she.expects(REMOVED_ETCD_PANICS, because="its etcd panics as it ends")
        she.types("cw-headctl leave", three)
        self.settle(one, two)
        she.runs("cw-headctl repos add own", three)
        she.types("database save")
        self.join(three, she.types("token --join"), "--force")
        self.settle(one, two, three)
        assert "1 to add, 0 to change" in she.types("database load --dry-run")
        assert "Loaded 1 record" in she.types("database load own-objects.json")
        she.runs("cw-headctl repos rm own", one)

        she.types("--for 4h")
        she.types("systemctl reboot")
        wait_for(lambda: not one.is_on, "the head to shut down", SECONDS)
        one.crash()
        wait_for(lambda: "Head has stopped" in two.journal(), "another head to notice", SECONDS, 1)
        one.power_on()
        she.types("--end")
        self.settle(one, two, three)

        for head in self.all:
            she.runs(f"echo {one.address} head1.cluster.example >> /etc/hosts", head)
        she.edits(one, page.file("[api]"))
        she.types("cw-headctl setup")
        she.looks_at_the_heads()
        she.expects("Head key changed|Head CA rotated", because="logs the new key as a warning")
        former = she.types("ca show")
        she.types("ca rotate")
        assert she.types("ca show") != former
        assert she.types("cw-headctl ca").count("BEGIN CERTIFICATE") >= 3
        she.looks_at_the_heads()
        self.shut_down_and_start()

    def shut_down_and_start(self) -> None:
        she = self.she
        one, two, three = self.all
        she.expects("^(?!.*exception)", because="the journal has warnings until all are back")
        she.types("database backup")
        for head in self.all:
            she.types("systemctl poweroff", head)
            wait_for(lambda head=head: not head.is_on, "the head to shut down", SECONDS)
            head.crash()
        for head in (one, two):
            head.power_on()
        wait_for(lambda: one.api("DELETE", "/heads/down").body.get("kept"), "the last head to be spared", SECONDS, 1)
        three.power_on()
        self.settle(one, two, three)
        she.types("cw-headctl status")

    def images(self, page: Page) -> None:
        she = self.she
        one = self.one
        two = self.two
        for words in ("images add gpu ./", "bootconfigs add", "repos add"):
            she.types(words)
        wait_for(lambda: she.types("cw-headctl images").count("3 of 3") == 2, "the copies", SECONDS, 1)
        she.runs("cw-headctl images add gpu-2 ./gpu-2.squashfs", one)
        she.runs("cw-headctl bootconfigs set gpu --image gpu-2", one)
        former = one.run("sh", "-c", f"cd {STORE}; ls gpu.content.*").stdout.strip()
        she.types("--content ./gpu-2")
        wait_for(lambda: former in she.types("files unused"), "the replaced file to be unused", SECONDS, 1)
        she.types("--content NAME", own={"NAME": former})
        she.types("--content FILE --wait", own={"FILE": "gpu.squashfs"})
        she.types("--chksum", own={"SUM": f"{checksum(one, f'{WORK}/gpu.squashfs')} < gpu.squashfs"})
        assert former in she.types("images show")
        she.types("--unset")
        she.types("--frozen")
        she.types("--no-frozen")
        she.types("images rm")
        she.expects("File differs from its checksum|File repaired", because="a warning for the damaged copy")
        (copy,) = two.path(STORE).glob("gpu-2.content.*")
        with copy.open("r+b") as file:
            file.write(b"damage")
        assert "1 damaged" in she.types("files verify", status=3)
        assert "repaired" in she.types("files sync")

    def boot_a_node(self, page: Page) -> None:
        she = self.she
        one = self.one
        two = self.two
        # First, because she prefers a command that has not run, and some of these resemble those for Debian.
        she.skips("dnf install", "/etc/nginx/default.d", "'/srv/boot(", "'/srv/images(", because=NOT_RHEL)
        she.skips("restorecon -R /srv", "undionly.kpxe", "snponly.efi", "restorecon -R /var", because=NOT_RHEL)
        she.skips(
            "tftp-root=",
            "interface=",
            "--add-service",
            "name=tftp",
            "name=http",
            "firewall-cmd --reload",
            "enable --now",
            because=NOT_RHEL,
        )
        for head in self.all:
            for words in (
                "apt-get install",
                "setup --boot",
                "examples=",
                "nginx-nodes.conf",
                "test -e /etc/nginx/nginx",
                "grep -q",
            ):
                she.types(words, head)
            she.types("reload nginx", head)
            add_port(self.run.host(head.name))
            she.types("cp $examples/dnsmasq", head)
            she.types("restart dnsmasq", head)
        she.types("images add compute ")
        assert "3 heads now serve" in she.types("bootconfigs add")
        for head in self.all:
            she.edits(head, page.file("[check"))
            she.types("setup --services", head)
        assert boot_node(self.run.host(two.name))["image"] == checksum(one, f"{WORK}/compute.squashfs")
        she.types("cw-headctl status", two)
        assert "/boot/compute/boot.ipxe" in she.types("access.log", two)
        assert "DHCPACK" in she.types("journalctl", two)
        she.types("images add compute-2")
        for words, image in (("--image compute-2", "compute-2"), ("rollback compute --wait", "compute")):
            she.types(words)
            assert {checksum(head, "/srv/boot/compute/image") for head in self.all} == {
                checksum(one, f"{WORK}/{image}.squashfs")
            }
        assert "3 of 3" in she.types("cw-headctl bootconfigs")
        assert "Version 3 (current)" in she.types("bootconfigs history")
        assert "3 heads now serve compute" in she.types("--to 1")

    def services(self, page: Page) -> None:
        she = self.she
        one = self.one
        one.systemctl("stop", "dnsmasq")
        assert "stopped" in she.types("cw-headctl services", status=3)
        assert "done" in she.types("services start")
        assert "ready" in she.types("services status")
        for words in ("services logs", "services watch"):
            assert "nginx" in she.types(words, own={"cw-headctl": "timeout --foreground 5 cw-headctl"}, status=124)
        before = [head.show("nginx", "MainPID") for head in self.all]
        she.types("--rolling")
        assert all(head.show("nginx", "MainPID") != pid for head, pid in zip(self.all, before, strict=True))
        she.types("services pause")
        she.types("services resume")
        she.types("cw-headctl setup")
        she.looks_at_the_heads()
        assert "health check passed" in she.runs("cw-headctl services status dnsmasq", one)
        she.skips("systemctl edit", because="tests/services/test_booted_real_daemons.py has the real dhcpd")
        assert page.file("PIDFile=")

    def monitor(self, page: Page) -> None:
        she = self.she
        one = self.one
        she.types("cw-headctl --all-heads status")
        she.runs("mkdir -p /etc/cron.d /usr/local/sbin", one)
        one.write("/usr/local/sbin/check-heads", page.file("#!/bin/sh"))
        for words in ("chmod", "MAILTO", "0 * * * *"):
            she.types(words)
        assert one.run("sh", "-c", CRON_JOB).stdout == ""
        self.two.systemctl("stop", "dnsmasq")
        assert "dnsmasq" in one.run("sh", "-c", CRON_JOB).stdout
        she.runs("cw-headctl heads maintenance head2 --for 1h", one)
        assert one.run("sh", "-c", CRON_JOB).stdout == ""
        self.two.systemctl("start", "dnsmasq")
        she.runs("cw-headctl heads maintenance head2 --end", one)
        for words in ("cw-headctl token", "cw-headctl ca"):
            she.types(words)
        she.runs(f"useradd prometheus; mkdir /etc/prometheus; cp {SHARE}/prometheus/alerts.yml .", one)
        for words in ("install -m 0400", "heads.pem /etc", "alerts.yml /etc"):
            she.types(words)
        she.runs(f"cp {SHARE}/prometheus/scrape.yml /etc/prometheus/prometheus.yml", one)
        assert "SUCCESS" in she.types("promtool")
        credentials = '--cacert clusterware-heads.pem -H "Authorization: Bearer $(cat clusterware-heads.token)"'
        for head in self.all:
            scrape = f"curl -sS --fail {credentials} https://{head.name}:52390/api/v1/metrics | grep build_info"
            assert __version__ in she.runs(scrape, one)
        for words in ("mkdir -p", "cp /usr/share", "systemd-journald", "--flush"):
            she.types(words)

    def troubleshoot(self, page: Page) -> None:
        she = self.she
        one, two, three = self.all
        she.expects(HEAD_IS_DOWN, because="no head receives its heartbeats")
        self.lose(three)
        she.types("cw-headctl status", status=3)
        screen = she.types("cw-headctl status", status=3)  # As the operator.
        assert "cw-headctl heads evict head3" in screen
        assert three.uid in she.runs("cw-headctl heads down | cat", one)
        assert re.search(rf"(?m)^{three.uid} +down .* not for [0-9.]+ s ", she.runs("cw-headctl heads ls | cat", one))
        finding = {"376ed9": re.search(r"it is down.*\[(\w{6})\]", screen)[1]}
        she.types("cw-headctl doctor", status=3)
        assert "Head is down" in she.types("cw-headctl logs")
        assert re.search("ignored +heads, head3", she.types("--ignore", own=finding, status=3))
        assert "ignored" not in she.types("--unignore", own=finding, status=3)
        self.run.power_on(three)
        self.settle(one, two, three)
        she.types("cw-headctl report")
        assert three.uid in one.run("tar", "-tf", "/tmp/report.tar.gz").stdout

    def clean_up(self, page: Page) -> None:
        she = self.she
        one = self.one
        she.types("files usage")
        she.skips("--recursive", "--overrule", because="test_full_disk.py has the store of the example")
        she.skips("install -d", "--recursive builds", "TimeoutStopSec", because="test_timer_for_builds.py runs them")
        she.skips("--dry-run", "--force", "systemctl start", because="test_small_store.py has a refused run")
        assert "Pruned" not in she.types("images prune")
        pruned = she.types("images prune", own={"30d": "1s"})
        assert "compute-2" not in names(one, "images")
        she.runs(re.search(r"cw-headctl images restore \S+", pruned)[0], one)
        assert "compute-2" in names(one, "images")
        she.types("--frozen", own={"rescue": "compute-2"})
        assert "compute-2" not in she.runs("cw-headctl images prune --older-than 0 --dry-run", one)
        she.runs("cw-headctl images set compute-2 --no-frozen", one)
        for head in self.all:
            head.write(f"{STORE}/rescue.iso", b"\0rescue")
        retired = self.retire_upload()
        assert all(name in she.types("cw-headctl files unused") for name in (retired, "rescue.iso"))
        she.types("--all-heads files rm")
        she.types("files restore", own={"NAME": retired})
        assert [head.path(f"{STORE}/{retired}").exists() for head in self.all] == [True, False, False]
        for head in self.all:
            she.types("files empty-trash", head)
        kernel = next(one.path(STORE).glob("compute.kernel.*")).name
        assert "compute" in she.types("files references", own={"FILE": kernel})
        for kind in ("Service", "Timer"):
            one.write(f"/etc/systemd/system/clusterware-cleanup.{kind.lower()}", page.file(f"[{kind}]"))
        she.types("systemctl enable")
        retired = self.retire_upload()
        she.runs("systemctl start clusterware-cleanup.service", one)  # It is Sunday.
        assert retired in she.runs("cw-headctl files trash", one)
        assert all(head.path(f"{STORE}/rescue.iso").exists() for head in self.all)
        she.types("cw-headctl status")

    def retire_upload(self) -> str:
        """Upload an image and delete it. Returns the name of its file, once that is unused on all heads."""
        self.one.write(f"{WORK}/retired.img", b"\0retired" + os.urandom(8))
        self.she.runs("cw-headctl images add retired ./retired.img --wait", self.one)
        filename = self.one.api("GET", "/image/retired").data.popitem()[1]["content"]["filename"]
        self.she.runs("cw-headctl images rm retired", self.one)
        for head in self.all:
            wait_for(lambda head=head: filename in unused(head), "the file to be unused", SECONDS, 1)
        return filename

    def call_the_api(self, page: Page) -> None:
        she = self.she
        one, two, three = self.all

        def data(words):
            answer = json.loads(she.types(words))
            assert answer["success"], answer
            return answer["data"]

        assert data("--unix-socket") == []
        self.try_the_readme()
        she.runs("cw-headctl token --lifespan 1min --permissions HeadsRead", one)  # The clean forgets it.
        for words in ("cw-headctl ca", "api=", "auth=", "cert="):
            she.types(words)
        assert data("/head/peerurl")["cluster"] == one.api("GET", "/head/peerurl").data["cluster"]
        she.expects(f"{HEAD_IS_DOWN}|Head removed|{MEMBERSHIP}", because="each head that goes down or is removed")
        she.expects(HEAD3_IS_REFUSED, because="A removed head that still runs has no quorum, and is refused")
        she.expects(REMOVED_ETCD_PANICS, because="its etcd panics as it ends")
        self.lose(three)
        assert [head["uid"] for head in data('"$auth" https://head2:52390/heads/down')] == [three.uid]
        assert three.uid in str(data("DELETE https://head2:52390/heads/down"))
        self.settle(one, two)
        self.run.power_on(three)
        self.join(three, she.runs("cw-headctl token --join", one), "--force")
        self.settle(one, two, three)

        assert {"name": "nginx", "status": "up"}.items() <= next(
            service for service in data("$api https://head2:52390/head/services") if service["name"] == "nginx"
        ).items()
        before = two.show("chronyd", "MainPID")
        data('"status": "restart"')
        assert two.show("chronyd", "MainPID") not in (before, "0")
        two.write(f"{STORE}/stray.iso", b"\0stray")
        retire(two, "stray.iso")
        wait_for(lambda: "stray.iso" in unused(two), "the file to be unused", SECONDS, 1)
        for words in ("$api https://head2:52390/head/files", "DELETE https://head2:52390/head/files"):
            assert [file["filename"] for file in data(words)] == ["stray.iso"]
        assert not two.path(f"{STORE}/stray.iso").exists()
        data("/database/leave")
        self.settle(one, two)
        self.settle(three)
        assert names(three, "images") == names(one, "images")
        self.join(three, she.runs("cw-headctl token --join", one), "--force")
        self.settle(one, two, three)
        wait_for(lambda: "token" in kinds_to_clean(two), "a token to expire", SECONDS, 1)
        planned = data('"$auth" https://head2:52390/database/clean')["actions"]
        done = data("POST https://head2:52390/database/clean")["performed"]
        assert "token" in {action["kind"] for action in planned} & {action["kind"] for action in done}

    def try_the_readme(self) -> None:
        """Its requests, and those commands for the endpoints that no guide has."""
        readme = Page("../README.md")
        for words in ("ca > heads.pem", "token=", "heads down", "clean --dry-run", "cw-headctl database clean"):
            self.she.runs(readme.command(words).text, self.one)
        for words in ("Bearer $token", "--cert "):
            assert json.loads(self.she.runs(readme.command(words).text, self.one))["success"]

    def recover(self, page: Page) -> None:
        she = self.she
        one, two, three = self.all
        images = names(one, "images")
        she.expects("^(?!.*exception)", because="Until the cluster is whole again, the journal has many warnings")
        she.types("journalctl --output=export")
        assert b"Agent started" in three.path(f"{WORK}/head3.journal").read_bytes()
        self.lose(three)
        she.types("cw-headctl status", status=3)
        assert "head3" in she.types("--down --dry-run")
        she.types("cw-headctl heads evict --down")
        self.settle(one, two)
        self.lose(two)
        she.types("--down --force")
        self.settle(one)
        for head in (two, three):
            self.run.power_on(head)
            wait_for(lambda head=head: says_removed(head), "the head to say how to join again", SECONDS, 1)
            assert head.api("POST", "/repos", {"name": "refused"}).status == 503
            self.join(head, she.runs("cw-headctl token --join", one), "--force")
        self.settle(one, two, three)
        she.types("ca > heads.pem")
        assert one.path(f"{WORK}/heads.pem").read_text().count("BEGIN CERTIFICATE") >= 3
        assert "No setting differs between 3 heads." in she.types("config diff")
        she.types("heads evict UID", own={"UID": three.uid})
        self.settle(one, two)

        self.lose(two)
        she.types("heads ls", status=3)
        she.types("database recover")
        assert names(one, "images") == images
        backup = one.run("cw-headctl", "database", "backup").stdout.strip()
        self.run.power_on(two)
        stop_with_etcd(two)
        two.run("sh", "-c", f"rm -r {STATE}/*")  # As after a new installation.
        she.runs("cw-headctl setup", two)
        two.write(f"{WORK}/backup.db", one.path(backup).read_bytes())
        she.types("database restore", two, own={"FILE": "backup.db"})
        assert names(two, "images") == images
        for head in (two, three):
            self.join(head, she.runs("cw-headctl token --join", one), "--force")
        self.settle(one, two, three)
        assert names(three, "images") == images
        assert f"{STATE}/backups/" in she.types("cw-headctl database backup")

    def upgrade_and_remove(self, page: Page) -> None:
        she = self.she
        she.expects("Finding raised.*cause=version-differs", because="versions")
        later = packages.renumbered(NEXT_VERSION).read_bytes()
        for head in self.all:
            head.write(f"{WORK}/{NAME}_{__version__}-1_amd64.deb", later)
            she.types("ok-to-stop", head)
            she.types("apt-get install", head)
            assert answering(head) == NEXT_VERSION
            self.settle(*self.all)
            if head is not self.three:
                assert "they are compatible" in she.types("cw-headctl status", head, status=3)
        she.looks_at_the_heads()
        she.installed = []
        for head in (self.three, self.two):
            she.types("cw-headctl leave", head)
            assert "still a member" not in she.types("apt-get purge", head)
            search = ("find", "/etc", "/usr", "/var/lib", "-path", f"*{NAME}*", "-not", "-path", "*/dpkg/*")
            assert head.run(*search).stdout == ""
        for words in ("test -e /etc/nginx", "sed -i", "apt-get remove"):
            she.types(words)
        self.one.systemctl("restart", "nginx")
        assert [self.one.path(path).exists() for path in (CONFIG, STATE, "/usr/bin/cw-headctl")] == [True, True, False]
        assert all(list(head.path(STORE).glob("compute.content.*")) for head in self.all)

    def join(self, head: Head, screen: str, *options: str) -> None:
        """Run the command that `token --join` has printed."""
        (printed,) = (line for line in screen.splitlines() if " | cw-headctl join " in line)
        assert "is a member of the cluster" in self.she.runs(" ".join((printed, *options)), head)

    def settle(self, *heads: Head) -> None:
        cluster = Cluster(self.run, list(heads))
        if len(heads) == 1:  # It has no etcd.
            wait_for(lambda: cluster.well(*heads), "the head to run alone", SECONDS, 0.5)
        else:
            cluster.settled(seconds=SECONDS)

    def lose(self, head: Head) -> None:
        self.run.power_off(head)
        wait_for(lambda: head.uid in str(self.one.api("GET", "/heads/down").data), "the head to be down", SECONDS, 0.5)
