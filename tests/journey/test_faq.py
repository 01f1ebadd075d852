"""The procedures of the FAQ, as printed, on booted heads."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from tests.journey.page import Page
from tests.journey.reader import SECONDS
from tests.journey.shell import WORK, type_command
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads import Heads
from tests.support.heads.cluster import PORT, STATE, Cluster, everywhere, stop_with_etcd
from tests.support.heads.head import CONFIG, wait_for
from tests.support.heads.layers import CHECKOUT
from tests.support.heads.network import NETWORK

pytestmark = pytest.mark.release

BOOT_DIRECTORY = "/srv/boot"
FLOATING = f"{NETWORK}.200"
KEEPALIVED = f"""vrrp_instance heads {{
    interface eth0
    virtual_router_id 51
    priority %d
    virtual_ipaddress {{
        {FLOATING}/24
    }}
}}
"""


def follow(head, *commands):
    """Type the commands of the page that have these words."""
    head.run("mkdir", "-p", WORK, "/mnt/backup")
    for words in commands:
        line = Page("faq.md").command(words).text
        typed = type_command(head, line)
        print(f"{head.name}# {line}\n{typed.screen}")
        assert typed.status == 0


def is_well(head):
    return "Everything is well" in head.run("cw-headctl", "status", check=False).stdout


def install(head):
    head.run("cw-headctl", "setup", "--store", "/srv/images", "--boot", BOOT_DIRECTORY, "--yes")
    return head


def test_a_new_head_serves_the_backup_of_a_lost_one(fresh):
    lost = install(fresh())
    for name in ("kernel", "image"):
        lost.write(f"/root/{name}", name)
    lost.run("chmod", "o+rx", "/srv/images")
    lost.write("/srv/images/site.ks", "reboot\n")
    lost.run("cw-headctl", "images", "add", "compute", "/root/image")
    lost.run("cw-headctl", "bootconfigs", "add", "compute", "--kernel", "/root/kernel", "--image", "compute")
    follow(lost, "database backup", "cp ", "install -m", "-cf")

    new = install(fresh())
    for path in lost.path("/mnt/backup").iterdir():
        new.write(f"/mnt/backup/{path.name}", path.read_bytes())
    permissions = new.run("getfacl", "/srv/images").stdout
    follow(new, "-xf", "database restore", "files verify")
    assert new.run("getfacl", "/srv/images").stdout == permissions

    served = ("cat", f"{BOOT_DIRECTORY}/compute/kernel", f"{BOOT_DIRECTORY}/compute/image")
    wait_for(lambda: new.run(*served, check=False).stdout == "kernelimage", "the boot set", SECONDS)
    assert new.path("/srv/images/site.ks").read_text() == "reboot\n"
    wait_for(lambda: is_well(new), "a good status", SECONDS, 1)


def test_the_settings_keep_every_file_and_choose_the_address_and_the_log_level(fresh):
    head = fresh()
    head.run("cw-headctl", "setup", "--store", head.store, "--yes")  # A tmpfs. On the overlay, min_age is a day.
    page = Page("faq.md")
    keep = page.file("keep = *")
    others = OWN_STORE.removeprefix("[files]\n") + page.file("level = debug").replace("10.1.0.10", head.address)
    head.run("sh", "-ec", f"cd {head.store}; mkdir d; echo x | tee a.iso > d/b.iso; chown -R clusterware-agent: *")
    files = [head.path(f"{head.store}/{name}") for name in ("a.iso", "d/b.iso")]
    head.write(CONFIG, f"{keep}\n{others}")
    follow(head, "cw-headctl setup")  # That takes longer than min_age.

    assert head.run("ss", "-Hltn", f"sport = {PORT}").stdout.split()[3::5] == [f"{head.address}:{PORT}"]
    for words in ("", "a.iso", "--recursive d", "--overrule d"):
        head.run("cw-headctl", "files", "rm", "--force", "--yes", *words.split(), check=False)
    assert [file.exists() for file in files] == [True, True]
    assert head.run("journalctl", "-q", "-u", "clusterware-head-agent", "-p", "debug..debug").stdout
    assert measure_state(head) <= 2

    head.write(CONFIG, f"[files]\n{others}")
    follow(head, "cw-headctl setup")

    def is_cleaned():
        head.run("cw-headctl", "files", "rm", "--force", "--yes")
        return not any(file.exists() for file in files)

    wait_for(is_cleaned, "the same command to remove both files without the setting", SECONDS, 1)


def test_a_crash_of_a_disabled_service_is_reported_and_left_to_its_manager(fresh):
    head = fresh()
    unit = "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
    for name in ("managed", "ours"):
        head.write(f"/etc/systemd/system/{name}.service", unit)
    head.systemctl("enable", "ours")
    head.systemctl("start", "managed", "ours")
    head.start_agent("[services]\npatterns = managed, ours\nheal_backoff = 1s\n")
    first_run = head.show("ours", "InvocationID")

    head.systemctl("kill", "--signal=KILL", "managed", "ours")

    wait_for(lambda: head.show("ours", "InvocationID") not in ("", first_run), "a restart", SECONDS)
    assert (is_well(head), head.show("managed", "ActiveState")) == (False, "failed")
    assert "services, managed" in head.run("cw-headctl", "status", check=False).stdout


def measure_state(head):
    """In MiB."""
    return int(head.run("du", "-sm", STATE).stdout.split()[0])


def expire_certificate(head):
    path = head.path(f"{STATE}/head.pem")
    valid = x509.load_pem_x509_certificate(path.read_bytes())
    ca_key = serialization.load_pem_private_key(head.path(f"{STATE}/ca.key").read_bytes(), None)
    end = datetime.now(UTC).replace(tzinfo=None) - timedelta(days=1)
    start = end - timedelta(days=365)
    builder = x509.CertificateBuilder(
        valid.issuer, valid.subject, valid.public_key(), 1, start, end, [*valid.extensions]
    )
    expired = builder.sign(ca_key, valid.signature_hash_algorithm).public_bytes(serialization.Encoding.PEM)
    for copy in head.path(STATE).glob("*.pem"):
        copy.write_bytes(copy.read_bytes().replace(valid.public_bytes(serialization.Encoding.PEM), expired))
    assert expired in path.read_bytes()


@pytest.fixture
def three_heads():
    with Heads() as run:
        cluster = Cluster(run)
        cluster.start(run.boot_all("head1", "head2", "head3"))
        cluster.settled()
        yield cluster


@pytest.mark.rare
def test_a_head_returns_with_an_expired_certificate(three_heads):
    late = three_heads.heads[2]
    assert 120 < measure_state(late) < 130
    stop_with_etcd(late)
    expire_certificate(late)
    three_heads.run.power_off(late)
    three_heads.run.power_on(late)

    three_heads.settled(seconds=SECONDS)
    everywhere(three_heads.heads, is_well, "a good status", SECONDS)


@pytest.mark.rare
def test_a_renamed_head_stays_in_its_cluster(three_heads):
    renamed = three_heads.heads[0]
    follow(renamed, "hostnamectl", "cw-headctl setup")

    three_heads.settled()
    everywhere(three_heads.heads, lambda head: "mgmt1" in head.run("cw-headctl", "heads").stdout, "the new name")
    everywhere(three_heads.heads, is_well, "a good status", SECONDS)
    by_name = ("--resolve", f"mgmt1:{PORT}:{renamed.address}", f"https://mgmt1:{PORT}/healthz")
    assert renamed.run("curl", "--fail", "--cacert", f"{STATE}/ca.pem", *by_name, check=False).returncode == 0


@pytest.mark.fetched("keepalived")
@pytest.mark.rare
def test_a_floating_address_serves_a_join_and_outlasts_a_power_failure():
    with Heads() as run:
        first, second, third = run.boot_all("head1", "head2", "head3")
        cluster = Cluster(run, config=f"[api]\nnames = {FLOATING}\n")
        cluster.start([first, second])
        for head, priority in ((first, 150), (second, 100)):
            head.write("/etc/keepalived/keepalived.conf", KEEPALIVED % priority)
            for package in (CHECKOUT / "build/keepalived").glob("*.deb"):
                head.write(f"/root/{package.name}", package.read_bytes())
            head.run("sh", "-ec", "dpkg --install /root/*.deb; systemctl start keepalived", timeout=120)
        third.start_agent(cluster.config)

        def is_answered_by(head):
            request = ("curl", "--max-time", "2", "--cacert", "/dev/stdin", f"https://{FLOATING}:{PORT}/head/peerurl")
            return head.uid in third.run(*request, stdin=certificates, check=False).stdout

        certificates = first.run("cw-headctl", "ca").stdout
        wait_for(lambda: is_answered_by(first), "the first head to have the address", SECONDS)
        third.run("sh", "-c", first.run("cw-headctl", "token", "--join").stdout.replace(first.address, FLOATING))
        cluster.heads.append(third)
        cluster.settled()
        assert FLOATING not in str([head["url"] for head in third.api("GET", "/heads").data.values()])

        run.power_off(first)

        wait_for(lambda: is_answered_by(second), "the second head to have the address", SECONDS)
        wait_for(lambda: first.uid in str(third.api("GET", "/heads/down").data), "the first head to be down", SECONDS)
        assert third.api("POST", "/images", {"name": "afterwards"}).status == 201
