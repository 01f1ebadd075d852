"""An image from its upload to its removal on three heads, with the commands of the README and the manual."""

import hashlib
import json
import random
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.documents import MANUAL
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]

MIB = 2**20
SIZES = {"compute.squashfs": 24 * MIB, "compute-2.squashfs": 32 * MIB, "vmlinuz": 2 * MIB, "initrd.img": 3 * MIB}
SECONDS = 90.0
"""That a busy machine may take for anything."""


@pytest.fixture
def cluster(heads: Heads) -> Iterator[Cluster]:
    machines = heads.boot_all("head1", "head2", "head3")
    made = Cluster(heads)
    made.start(machines)
    made.settled(seconds=SECONDS)
    for name, size in SIZES.items():
        machines[0].write(f"/root/{name}", random.Random(name).randbytes(size))
    yield made
    heads.shut_down_all(machines)


def run(head: Head, command: str, status: int = 0) -> str:
    done = head.run("sh", "-c", f"cd /root && {command}", check=False, timeout=SECONDS)
    assert done.returncode == status, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def types(head: Head, command: str, more: str = "", status: int = 0) -> str:
    """Run a command of the manual."""
    assert command in MANUAL, f"{command} is not in the manual"
    return run(head, f"{command} {more}", status)


def digests(directory: Path) -> set[str]:
    """Return the checksums of all files, also hidden and removed ones, but not of the head's marker and the reserve."""
    (marker,) = directory.glob(".trash/head-*")
    contents = (path.read_bytes() for path in directory.rglob("*") if path.is_file() and path != marker)
    return {hashlib.sha256(content).hexdigest() for content in contents if any(content)}


def originals(*names: str) -> set[str]:
    return {hashlib.sha256(random.Random(name).randbytes(SIZES[name])).hexdigest() for name in names}


def wait_for_copies(head: Head, count: int) -> None:
    def is_everywhere() -> bool:
        answer = head.api("GET", "/images/holders")
        return answer.status == 200 and all(len(file["present"]) == count for file in answer.data)

    wait_for(is_everywhere, f"each file to be on {count} heads", SECONDS, 0.3)


def file_findings(head: Head) -> list[dict[str, str]]:
    findings = json.loads(head.run("cw-headctl", "status", "--json", check=False).stdout)["findings"]
    return [one for one in findings if one["level"] != "ok" and one["check"].endswith(" files")]


def set_rate(head: Head, rate: str) -> None:
    head.configure(f"[files]\nroot = {head.store}\nmin_age = 1s\nfetch_rate = {rate}\n")
    head.reload_agent()


def test_an_image_from_upload_to_removal(heads: Heads, cluster: Cluster) -> None:
    one, two, three = cluster.heads
    _add(one, cluster)
    _replace_while_the_power_fails(heads, cluster)
    _damage_and_repair(one, two)
    _prune(one, cluster)
    _lose_the_only_copy(heads, one, three)


def _add(one: Head, cluster: Cluster) -> None:
    types(one, "cw-headctl images add compute ./compute.squashfs")
    types(one, "cw-headctl bootconfigs add compute --image compute --kernel ./vmlinuz --initramfs ./initrd.img")
    wait_for_copies(one, 3)
    for head in cluster.heads:
        assert digests(head.path(head.store)) == originals("compute.squashfs", "vmlinuz", "initrd.img")
    wait_for(lambda: "3 of 3" in types(one, "cw-headctl images"), "the list to say so", SECONDS)


def _replace_while_the_power_fails(heads: Heads, cluster: Cluster) -> None:
    one, _, three = cluster.heads
    store = three.path(three.store)
    set_rate(three, "64K")  # The transfer lasts until the power fails.
    types(one, "cw-headctl images add compute-2 ./compute-2.squashfs")
    types(one, "cw-headctl bootconfigs set compute --image compute-2")
    wait_for(lambda: any(part.stat().st_size for part in store.glob(".fetch-*")), "the transfer to begin", SECONDS)
    assert file_findings(one) == []
    three.configure()  # Without the limit, from its next start on.
    heads.power_off(three)
    wait_for(lambda: one.api("GET", "/heads/down").data, "the head to be down", SECONDS, 0.3)
    assert file_findings(one) == []
    heads.power_on(three)
    wait_for_copies(one, 3)
    assert digests(three.path(three.store)) == originals(*SIZES)
    cluster.settled(seconds=SECONDS)


def _damage_and_repair(one: Head, two: Head) -> None:
    (copy,) = two.path(two.store).glob("compute-2.content.*")
    with copy.open("r+b") as file:
        file.seek(MIB)
        file.write(b"damage")
    assert copy.name in types(one, "cw-headctl --all-heads files verify", status=3)
    (finding,) = wait_for(lambda: file_findings(one), "the finding", SECONDS)
    assert re.fullmatch(rf"head2 has a damaged copy of 1 file: {copy.name} \(whole on head.*\)", finding["detail"])
    assert "add --yes" in run(one, finding["command"], status=2)
    types(one, "cw-headctl --head head2 files sync", "--yes")
    assert file_findings(one) == []
    types(one, "cw-headctl --all-heads files verify")


def _prune(one: Head, cluster: Cluster) -> None:
    assert "Pruned" not in types(one, "cw-headctl images prune --older-than 30d", "--yes")
    assert "Pruned 1 image" in run(one, "cw-headctl images prune --older-than 1s --yes")
    for head in cluster.heads:
        wait_for(lambda by=head: by.api("GET", "/head/files/unused").data, "the old file to be unused", SECONDS, 0.3)
    free = [head.api("GET", "/head/files/usage").data["free"] for head in cluster.heads]
    types(one, "cw-headctl --all-heads files rm", "--yes")
    for head, before in zip(cluster.heads, free, strict=True):
        types(head, "cw-headctl files empty-trash", "--yes")
        assert digests(head.path(head.store)) == originals("compute-2.squashfs", "vmlinuz", "initrd.img")
        assert head.api("GET", "/head/files/usage").data["free"] >= before + SIZES["compute.squashfs"] - MIB
    types(one, "cw-headctl files usage")


def _lose_the_only_copy(heads: Heads, one: Head, three: Head) -> None:
    """No head fetches a file that was not uploaded. The first head restarts before it evicts the one that has it."""
    three.write(f"{three.store}/rescue.iso", "rescue")
    run(three, f"cw-headctl repos add rescue --iso {three.store}/rescue.iso")
    wait_for(lambda: "rescue.iso (whole on head3)" in str(file_findings(one)), "the finding", SECONDS)
    assert "rescue.iso" in types(three, "cw-headctl heads ok-to-stop --wait 300")
    memory = one.path("/var/lib/clusterware-head-agent/holders.json")
    wait_for(
        lambda: json.loads(memory.read_text())[three.uid]["inventory"]["files"].get("rescue.iso") == "present",
        "the memory",
        SECONDS,
    )
    heads.power_off(three)
    one.systemctl("restart", "clusterware-head-agent")
    wait_for(lambda: one.api("DELETE", "/heads/down?dry_run=1").body.get("data"), "the head to be down", SECONDS, 0.3)
    plan = types(one, "cw-headctl heads evict --down --dry-run")
    assert re.search(r"It last reported its files \d+ \w+ ago.\nOnly \w+ had 1 file.*\n  rescue.iso\n", plan)
