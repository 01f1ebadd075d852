"""What each release stored opens, whole, on a booted head."""

import ast
import base64
import json
import re
import time

import pytest

from agent.config.auto_file import AUTO_BACKUP
from tests.releases.incidents import STUCK_FILE, wait_for_finding
from tests.releases.recorded import FORMATS, VERSIONS
from tests.releases.state import (
    ARCHIVES,
    BOOT,
    HISTORY,
    KINDS,
    WITH_AUTO_BACKUP,
    WITH_INCIDENTS,
    archive_id,
    claims_of,
    expected,
    served,
)
from tests.support.heads import Heads
from tests.support.heads.cluster import PORT, STATE, stop_with_etcd
from tests.support.heads.head import AUTO_CONFIG, SOCKET, UNIT, wait_for

pytestmark = pytest.mark.release

NOTHING_NEW = ("6fcd1f09", "11c014f2", "0470ade8", "871569f7", "5572d31f", "f9610c4c")
"""The releases whose archives have no file, table or field that an earlier one lacks."""
SET = r"\.sets/[0-9a-f]+"


@pytest.fixture(scope="module")
def machines():
    with Heads() as run:  # A run of its own: the archives are of a head with the first address.
        head = run.boot("upgraded", state_size="512M")
        head.run("systemd-sysusers")
        # With a key of its own, the agent would replace the one that checks the old token.
        head.run("rm", "/etc/ssh/ssh_host_ed25519_key", "/etc/ssh/ssh_host_ed25519_key.pub")
        yield head, run.host("client")
        head.crash()


def select_for_ci(archives, is_in_ci):
    """The other archives have the same form as one of these, so `make test-rare` has them."""
    return [archive if is_in_ci(archive) else pytest.param(archive, marks=pytest.mark.rare) for archive in archives]


def select_oldest_and_newest(archives):
    releases = [release for release in VERSIONS if any(archive.parts[-3] == release for archive in archives)]
    return select_for_ci(archives, lambda archive: archive.parts[-3] in (releases[0], releases[-1]))


def has_a_form_of_its_own(archive):
    """The two archives of a release differ only in the engine of their records."""
    release = archive.parts[-3]
    return release in FORMATS if archive.name == "etcd.tar.gz" else release not in NOTHING_NEW


def unpack(head, archive):
    stop_with_etcd(head)
    head.write("/root/state.tar.gz", archive.read_bytes())
    head.run("rm", "-rf", BOOT, AUTO_CONFIG, str(AUTO_BACKUP))
    head.run("sh", "-c", f"find {STATE} {head.store} -mindepth 1 -delete && tar -C / -xzpf /root/state.tar.gz")
    for slot in head.path(head.store).glob(".trash/*/"):
        slot.touch()  # Otherwise the trash of an old archive has expired.


def start_with(head, archive):
    unpack(head, archive)
    if head.path(BOOT).exists():  # A former set stays for so long.
        head.run("sed", "-i", "s/^min_age = .*/min_age = 1h/", "/etc/clusterware-head-agent/head-agent.ini")
    start(head)


def start(head):
    head.run("cw-headctl", "config", "apply", check=False)
    head.systemctl("start", "clusterware-head-agent.socket", UNIT)


def follow_unpacked_files(head):
    """Put the new inodes and times into the saved failures. tar cannot keep them, and a change counts as a repair."""
    path = head.path(f"{STATE}/file-failures.json")
    saved = json.loads(path.read_text())
    for failure in saved["in_store"]:
        stat = (head.path(head.store) / base64.b64decode(failure["name"]).decode()).stat()
        *_, obstacle = ast.literal_eval(failure["status"])
        failure["status"] = ascii((stat.st_ino, stat.st_mtime_ns, stat.st_ctime_ns, obstacle))
    for failure in saved["in_trash"]:
        _, slot, _, access = ast.literal_eval(failure["status"])
        file = head.path(f"{head.store}/.trash/{slot}") / base64.b64decode(failure["name"]).decode()
        failure["status"] = ascii((file.stat().st_ino, slot, file.stat().st_ctime_ns, access))
    path.write_text(json.dumps(saved))


def repair_trash(head):
    head.run("chmod", "-R", "u+w", f"{head.store}/.trash")


def with_token(head, client, old):
    """Ask as a client that has the old CA and the old token."""
    options = ("--cacert", "/dev/stdin", "-H", f"Authorization: Bearer {old['token']}")
    url = f"https://{head.address}:{PORT}/images"
    return client.run("curl", "-sS", "--noproxy", "*", *options, url, stdin=old["ca_pem"]).stdout


def names(head):
    return {one["name"] for kind in KINDS for one in head.api("GET", f"/{kind}").data.values()}


def download(head, route):
    return head.run("curl", "-fsS", "--unix-socket", f"/{SOCKET}", f"http://head{route}").stdout


def check_revoked_token(head, client, old):
    is_current = claims_of(old["revoked"])["exp"] > time.time()
    answer = json.loads(with_token(head, client, {**old, "token": old["revoked"]}))
    assert answer["code"] == ("revoked" if is_current else "expired")


def check_uploads(head, old):
    assert {route: download(head, route) for route in old["uploads"]} == old["uploads"]
    (file,) = head.path(head.store).glob("uploaded.content.*")
    verify, content = ("cw-headctl", "files", "verify", file.name, "--json"), file.read_text()
    for text, state in ((content.upper(), "damaged"), (content, "intact")):
        file.write_text(text)
        assert [one["state"] for one in json.loads(head.run(*verify, check=False).stdout)["files"]] == [state]


def check_findings(head, old):
    def ignored_by_id():
        found = {one["id"]: one["ignored"] for one in head.api("GET", "/head/doctor").data["findings"]}
        return found if found.keys() >= set(old["findings"]) else None

    assert wait_for(ignored_by_id, "the findings of the release")[old["ignored"]]


def check_auto_values(head, old, origin=AUTO_CONFIG):
    settings = [one for one in head.api("GET", "/head/config").data if origin in one["origin"]]
    assert {f"{one['section']}.{one['key']}": one["value"] for one in settings} == old["auto"]


def check_marker(head, old):
    """tar has given the marker another inode, so the agent writes it anew. A head of the release must still read it."""
    (marker,) = head.path(head.store).glob(".trash/head-*")
    assert [marker.name] == old["markers"]
    wait_for(lambda: f'"inode":{marker.stat().st_ino},' in marker.read_text(), "the renewal of the marker")
    assert json.loads(marker.read_text()).keys() >= {"name", "machine", "inode", "directory_inode", "born"}


def check_history(head, old):
    found = head.api("GET", HISTORY).data
    assert [bool(version["refused"]) for version in old["history"]] == [False, True, False]
    assert all(version.items() <= now.items() for version, now in zip(old["history"], found, strict=True))


def check_boot_directory(head, old):
    head.run("cw-headctl", "bootconfigs", "set", "uploaded-boot", "--wait")
    assert what_nodes_load(served(head)) == what_nodes_load(old["served"])
    for path, script in old["served"].items():  # A node that is booting goes on with the former set.
        if path.endswith("boot.ipxe"):
            assert head.path(f"/srv/boot/{re.search(SET, script)[0]}/boot.ipxe").read_text() == script


def what_nodes_load(files):
    """Of a script, that is its files and its command line. Another script has another ID."""
    return {
        path: re.findall(r"(?m)^((?:set image-url|kernel|initrd) .*?)(?: \|\|.*)?$", re.sub(SET, "", content))
        if path.endswith("boot.ipxe")
        else content
        for path, content in files.items()
    }


def test_each_release_has_state():
    assert VERSIONS.keys() <= {archive.parts[-3] for archive in ARCHIVES}
    assert len(ARCHIVES) >= 8


@pytest.mark.parametrize("archive", select_for_ci(ARCHIVES, has_a_form_of_its_own), ids=archive_id)
def test_the_state_opens_whole(machines, archive):
    (head, client), old = machines, expected(archive)
    start_with(head, archive)

    for kind in KINDS:
        found = head.api("GET", f"/{kind}").data
        assert found.keys() == old["records"][kind].keys()
        assert all(record.items() <= found[uid].items() for uid, record in old["records"][kind].items())
    assert head.api("GET", "/heads").data.keys() == old["records"]["heads"].keys()
    assert head.api("GET", "/head/peerurl").data["cluster"] == old["cluster"]
    assert set(old["backups"]) <= {backup["name"] for backup in head.api("GET", "/database/backups").data}
    assert [file["filename"] for file in head.api("GET", "/head/files/trash").data] == old["trash"]

    # The agent says `expired` only after it has accepted the signature, the issuer and the cluster.
    claims, answer = claims_of(old["token"]), with_token(head, client, old)
    assert ('"success":true' if claims["exp"] > time.time() else '"expired"') in answer

    if archive.name == "cluster-sqlite.tar.gz":
        assert head.api("GET", "/head/files/unused").body["code"] == "references-unknown"
    elif archive.name == "cluster-etcd.tar.gz":
        return  # It is one of three heads, so it cannot write.
    else:
        wait_for(lambda: "X-Stale" not in head.api("GET", "/heads").headers, "a quorum")
        if "served" in old:  # Since 0.4.0.
            check_findings(head, old)
            check_boot_directory(head, old)
        if "history" in old:  # Since 0.18.0.
            check_history(head, old)
        if "auto" in old:  # Since 0.8.0.
            check_auto_values(head, old)
            repair_trash(head)
        if "markers" in old:  # Since 0.12.0.
            check_marker(head, old)
        if "prune" in old:  # Since 0.3.0.
            check_revoked_token(head, client, old)
            check_uploads(head, old)
            head.run("cw-headctl", "images", "restore", old["prune"])
            assert download(head, "/image/pruned/content") == "content of pruned"
        stored = [path.name for path in head.path(head.store).iterdir() if path.is_file()]
        assert [name for name in stored if not head.api("GET", f"/head/files/references?filename={name}").data] == []
    head.run("cw-headctl", "files", "restore", *old["trash"])
    assert head.api("DELETE", f"/token/{claims['jti']}").status == 200
    assert '"success":false' in with_token(head, client, old)
    for backup in old["backups"][-1:]:
        before = names(head)
        head.run("cw-headctl", "database", "restore", backup, "--yes")
        assert names(head) == before - {"after-backup", "lost", "on-etcd", "pruned"}


@pytest.mark.parametrize("archive", select_oldest_and_newest(WITH_AUTO_BACKUP), ids=archive_id)
def test_the_backup_replaces_a_deleted_auto_file(machines, archive):
    head, _ = machines
    unpack(head, archive)
    head.run("rm", AUTO_CONFIG)
    start(head)
    check_auto_values(head, expected(archive), origin="head-agent.auto.ini")


@pytest.mark.parametrize("archive", select_oldest_and_newest(WITH_INCIDENTS), ids=archive_id)
def test_failed_file_operations_are_reported_until_their_repair(machines, archive):
    head, _ = machines
    unpack(head, archive)
    follow_unpacked_files(head)
    stuck = head.path(head.store) / STUCK_FILE
    # The agent forgets the failure of a file that is too young to be unused.
    wait_for(lambda: time.time() > stuck.stat().st_ctime + 1, "the file to be older than min_age")
    start(head)
    assert wait_for_finding(head, "file-operation-failed")["items"] == expected(archive)["failed_files"]
    repair_trash(head)
    assert wait_for_finding(head, "file-operation-failed")["items"] == [STUCK_FILE]
