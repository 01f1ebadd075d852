"""The scenarios of clusters: heads join, work, fail, and are removed."""

import signal

from tests.ctl.snapshots.recorder.proxy import Recorder, recording
from tests.ctl.snapshots.recorder.single_head import CONFIG, DEV
from tests.ctl.snapshots.recorder.site import SiteHead, add_unused, break_httpd, running_heads, wait_for_state
from tests.support.agents.cluster_heads import form_cluster
from tests.support.waiting import eventually, wait_for


async def record_three_heads() -> None:
    """Record the situations `healthy`, `degraded` and `no-quorum`."""
    async with running_heads(3) as (one, two, three):
        await form_cluster(one, two, three)
        for head in (one, two, three):
            await head.data("POST", "/database/backups", {})
            await eventually(head.heads, lambda heads: all(len(seen["heard_by"]) == 2 for seen in heads.values()))
        with recording("healthy", one) as record:
            await _read_healthy(record, one)
            await _change_healthy(record, one, two)
        with recording("degraded", one) as record:
            await _damage_files(record, one)
            await _lose_head(record, one, two, three)
        await _power_off(two)
        await _wait_for_lost_quorum(one, two)
        with recording("no-quorum", one) as record:
            await record("status", "heads", "heads down", "heads ok-to-stop", "heads evict --down --yes")
            await record("heads evict head2 --yes", "token --join", "repos add rocky", "images")
            await record("database recover", typed="y")
            await record("database recover", typed="recover")


async def record_two_heads() -> None:
    """Record the situation `membership`, of two heads and a witness."""
    async with running_heads(3) as (one, two, witness):
        with recording("membership", one) as record:
            await record("token --join", typed="n")
            await record("database migrate", "database migrate", "token --join", "ca rotate")
            await _join(record, two, one)
            await _join(record, witness, one, " --witness")
            await one.wait_for_voters(one, two, witness)
            await record("heads", "status", "token ls", "services restart httpd --all-heads --rolling")
            await one.invitation()
            compromised = f"heads evict {witness.uid} --compromised --config site.ini"
            await record(compromised, typed="y\ny", files={"site.ini": CONFIG})
            await record(f"{compromised} --yes", files={"site.ini": CONFIG})
            record.agent = witness
            await eventually(lambda: witness.answer("GET", "/heads"), lambda answer: "problem" in answer["meta"])
            await _wait_for_lost_quorum(witness, two)
            await record("heads", "status")
            await record("leave", typed="y")
            await record("leave", typed="leave")
            record.agent = one
            await _power_off(two)
            await wait_for_state(one, two.uid, "down", "unknown")
            await record("heads down", "heads evict --down --dry-run")
            await record("heads evict --down --force", typed="y")


async def _join(record: Recorder, head: SiteHead, member: SiteHead, options: str = "") -> None:
    await wait_for(lambda: member.records.has_quorum)
    invitation = await member.invitation()
    command = f"join {member.address} --ca-sha256 {invitation.ca_sha256}{options}"
    record.agent = head
    await record(f"{command} --token-file -", stdin=invitation.token)
    await record(f"{command} --token {invitation.token}")
    record.agent = member


async def _read_healthy(record: Recorder, one: SiteHead) -> None:
    await record("status", "status --all-heads", "status --head head2", "doctor --head head2")
    await record("status", columns=24)
    await record("status --watch", "heads --watch 5", interrupted=True, term="xterm")
    await record("doctor --all-heads", files=DEV)
    await record("report /proc/self/cwd/report.tar.gz", files=DEV, varies=r'[\d.]+ K?i?B|(?<="bytes": )\d+')
    await record("heads ls", "heads show", "heads show head2", "heads down", "heads ok-to-stop head2")
    await record("heads evict --down", "heads evict head3 --dry-run", "heads evict head3", "heads --head head2")
    token = await one.make_token("HeadsRead")
    for command in ("heads", "heads down", "heads show", "database clean --dry-run"):
        await record(f"{command} --all-heads --token-file -", stdin=token)
    await record("ca", "ca --all-heads", "database backups --head head2", "database recover", "images --head head2")
    await record("services --all-heads", "services status httpd --all-heads", "services logs httpd --head head2")
    await record("logs --all-heads --audit --since 1h", "logs --head head2 -p warning -n 5", "config diff")


async def _change_healthy(record: Recorder, one: SiteHead, two: SiteHead) -> None:
    await record("heads maintenance head2 --for 4h", "heads", "services restart httpd --all-heads --rolling")
    await record("heads maintenance head2 --end", "heads maintenance self --end")
    await record("services restart httpd --all-heads", typed="n")
    await record("services restart httpd --all-heads --settle 0", typed="y")
    await record("services restart httpd --all-heads --rolling --settle 0", typed="y")
    await record("services resume --all --all-heads --yes", "services stop telegraf --head head2")
    await record("images add compute compute.img --wait", "images add gpu gpu.img --wait", "images")
    await record("bootconfigs add node --image compute --kernel vmlinuz --initramfs initrd.img --wait", "bootconfigs")
    await add_unused(one, "old.iso")
    await add_unused(two, "rescue.iso", "spare.iso")
    await record("files --all-heads", "files verify --all-heads", "files rm --all-heads --dry-run")
    await record("files rm --all-heads --force", "files rm spare.iso --head head2 --yes --force")
    await record("files rm --all-heads --force", typed="n")
    await record("files rm --all-heads --force", "database clean", typed="y")
    await record("files trash --all-heads")


async def _damage_files(record: Recorder, one: SiteHead) -> None:
    images = {image["name"]: image for image in (await one.data("GET", "/images")).values()}
    (one.store / images["gpu"]["content"]["filename"]).write_text("hsqs GPU")
    await one.data("POST", "/images", {"name": "lost", "content": {"filename": "lost.img"}})
    await record("files verify", "files missing", "files missing --all-heads", "files sync --dry-run")
    await record("images add gpu gpu.img", "images set gpu --wait", "files sync --no-repair")
    await record("files sync", typed="n")
    await record("files sync --rate 50M", typed="y")


async def _lose_head(record: Recorder, one: SiteHead, two: SiteHead, three: SiteHead) -> None:
    break_httpd(two.systemd)
    await record("services restart httpd --all-heads --rolling --settle 0.5 --yes", "services --head head2")
    (three.store / "lost.img").write_text("hsqs lost")
    await record("heads ok-to-stop head3", "heads evict head3 --dry-run")
    await _power_off(three)
    await wait_for_state(one, three.uid, "down")
    await wait_for(lambda: one.records.has_quorum)
    await record("status", "status --all-heads", "status --head head2", "status --head head3", "doctor --head head2")
    await record("logs --all-heads", "logs --head head3", "config diff")
    await record("heads", "heads down", "heads show head3", "heads ok-to-stop", "heads evict --down --dry-run")
    await record("services --all-heads", "services restart httpd --all-heads --rolling", "images", "files missing")
    await record("images set compute --wait", "bootconfigs show node")
    await add_unused(one, "older.iso")
    await record("files rm --all-heads --force --yes")
    await record("heads evict --down", "heads evict head3", "leave", typed="n")


async def _power_off(head: SiteHead) -> None:
    head.etcd.has_power = False
    head.stop()
    await head.etcd.end(signal.SIGKILL)


async def _wait_for_lost_quorum(head: SiteHead, lost: SiteHead) -> None:
    await wait_for(lambda: not head.records.has_quorum)
    await wait_for_state(head, lost.uid, "down", "unknown")
