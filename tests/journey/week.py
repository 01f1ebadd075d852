"""A week of routine on the heads of the first month. Nothing is broken, so nothing may raise an alarm."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from agent import __version__
from tests.journey.page import Page
from tests.journey.reader import SECONDS
from tests.journey.shell import WORK
from tests.support.booted.installing import NAME
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import CONFIG, SOCKET, wait_for
from tests.support.web.exposition import Period, Scraped, list_firing_during

STORE = "/srv/images"
CRON_JOB = "sed -n 's/^0 .* root //p' /etc/cron.d/clusterware-heads | env -i PATH=/usr/bin:/bin sh 2>&1"
"""Runs the job of monitor.md as cron does. Its output would be the mail."""
_CLEANUP = "clusterware-cleanup"
_MAKE_MIRROR = """
    umask 022
    mkdir -p upstream/os/Packages
    echo key > upstream/RPM-GPG-KEY-Rocky-9
    for number in $(seq 30); do head -c 100K /dev/urandom > upstream/os/Packages/tool$number-1.rpm; done
"""


class Week:
    """The first head has the hourly check. `periods` is what Prometheus would have scraped."""

    def __init__(self, run, she, heads):
        self.she = she
        self.heads = heads
        self.cluster = Cluster(run, heads)
        self.periods = []

    def live(self):
        with self.she.works("an ordinary week"):
            self.copy_the_jobs()
            self.upload_and_roll_back()
            self.reinstall()
            self.mirror_during_a_scan()
            self.clean_up_at_night()
            for head in self.heads:
                self.reboot(head)
            for alert in list_firing_during(self.periods):
                self.she.note(f"an alert fires: {alert}")

    def copy_the_jobs(self):
        page = Page("how-to/clean-up.md")
        first, *others = self.heads
        for head in others:
            head.run("mkdir", "-p", "/etc/cron.d")
            for path in ("/usr/local/sbin/check-heads", "/etc/cron.d/clusterware-heads"):
                head.write(path, first.path(path).read_text(), 0o755)
            for kind in ("Service", "Timer"):
                head.write(f"/etc/systemd/system/{_CLEANUP}.{kind.lower()}", page.file(f"[{kind}]"))
            self.she.runs(f"systemctl enable --now {_CLEANUP}.timer", head)

    def upload_and_roll_back(self):
        one, two, three = self.heads
        self.she.runs("head -c 2M /dev/urandom > weekly.squashfs; cw-headctl images add weekly ./weekly.squashfs", two)
        self.watch(one)
        self.she.runs("cw-headctl bootconfigs set compute --image weekly --wait", two)
        self.she.runs("cw-headctl bootconfigs rollback compute --wait", three)
        self.she.runs("cw-headctl images rm weekly --yes", one)
        self.watch(one)

    def reinstall(self):
        for head in self.heads:
            install = f"apt-get install --reinstall ./{NAME}_{__version__}-1_amd64.deb"
            self.she.runs(f"cw-headctl heads ok-to-stop --quorum-only --wait 60 && {install}", head)
            self.watch(head)

    def mirror_during_a_scan(self):
        one = self.heads[0]
        self.she.runs(_MAKE_MIRROR, one)
        self.she.runs("cw-headctl repos add mirror --url http://head1/mirror/os/", one)
        rsync = ("rsync", "-a", "--delay-updates", "--bwlimit=500", f"{WORK}/upstream/", f"{STORE}/mirror")
        with self.default_min_age(one), ThreadPoolExecutor() as pool:
            transfer = pool.submit(one.run, *rsync)
            wait_for(lambda: list(one.path(STORE).glob("mirror/os/Packages/.~tmp~")), "rsync to be at work", SECONDS)
            self.she.runs("cw-headctl files unused", one)
            self.watch(one)
            transfer.result()

    @contextmanager
    def default_min_age(self, head):
        """The short one of the journey is less than the time for which rsync keeps a directory private."""
        settings = head.path(CONFIG).read_text()
        head.path(CONFIG).write_text(settings.replace("min_age = 2s", ""))
        self.she.runs("cw-headctl setup", head)
        yield
        head.path(CONFIG).write_text(settings)
        self.she.runs("cw-headctl setup", head)

    def clean_up_at_night(self):
        def is_due(head):
            unused = head.api("GET", "/head/files/unused")
            return "weekly.content" in str(unused.data)

        for head in self.heads:
            wait_for(lambda head=head: is_due(head), "the deleted image's file to be unused", SECONDS, 1)
        with ThreadPoolExecutor() as pool:
            runs = [pool.submit(head.systemctl, "start", f"{_CLEANUP}.service") for head in self.heads]
            self.watch(self.heads[0], minutes=5)
            while not all(run.done() for run in runs):
                self.read_mail(self.heads[0])
        for run, head in zip(runs, self.heads, strict=True):
            run.result()
            assert not list(head.path(STORE).glob("weekly.content.*"))
        assert self.heads[0].path(f"{STORE}/mirror/RPM-GPG-KEY-Rocky-9").exists()
        self.watch(self.heads[0])

    def reboot(self, head):
        observer = next(other for other in self.heads if other is not head)
        self.she.runs("cw-headctl heads ok-to-stop --wait 60 && systemctl reboot", head)
        wait_for(lambda: not head.is_on, "the head to shut down", SECONDS)
        head.crash()
        wait_for(lambda: head.uid in str(observer.api("GET", "/heads/down").data), "its absence", SECONDS, 0.5)
        mail = observer.run("sh", "-c", CRON_JOB).stdout
        print(f"mail of {observer.name}:\n{mail}")
        if "evict" in mail:
            self.she.note(mail)
        self.scrape(minutes=8)
        head.power_on()
        self.cluster.settled(seconds=SECONDS)
        self.watch(observer)

    def watch(self, head, minutes=20):
        """Let the hourly check run on a head, and Prometheus see the present state for some minutes."""
        self.read_mail(head)
        self.scrape(minutes)

    def read_mail(self, head):
        if mail := head.run("sh", "-c", CRON_JOB).stdout:
            self.she.note(f"mail of {head.name}:\n{mail}")

    def scrape(self, minutes):
        request = ("curl", "-fsS", "--unix-socket", f"/{SOCKET}", "http://head/metrics")
        scrapes = [Scraped.of(head.run(*request).stdout) if head.is_on else None for head in self.heads]
        self.periods.append(Period(scrapes, minutes, time.time()))
