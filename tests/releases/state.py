"""State that releases wrote: `COMMIT/state/NAME.tar.gz`, and beside it `NAME.json` with what must be found.

An archive is relative to `/`. It has the state directory, the configuration, base.ini, the store and the boot directory
of a head with the first address of a run. It has no private SSH key; its TLS keys protect nothing. Never write one
again with later code.

Since 0.10.0, `COMMIT/state/lost-heads.json` is that file after the clean stop of a second head.
"""

import configparser
import functools
import io
import json
import shlex
import tarfile
from datetime import UTC, datetime
from pathlib import Path

import jwt

from agent.config.auto_file import AUTO_BACKUP
from tests.releases import incidents
from tests.releases.recorded import RELEASES
from tests.support.booted import packages
from tests.support.booted.installing import dpkg, use_fips_host_key
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import STATE, Cluster, stop_with_etcd
from tests.support.heads.head import AUTO_CONFIG, CONFIG, wait_for

ARCHIVES = sorted(RELEASES.glob("*/state/*.tar.gz"))
KINDS = ("images", "bootconfigs", "repos")
BOOT = "/srv/boot"
HISTORY = "/bootconfig/uploaded-boot/history"
SECRET_WORD = "masked.iso"
_STORE = "/srv/store"
_BASE_INI = "/opt/scyld/clusterware/conf/base.ini"
_TRANSIENT_CAUSES = ("head-unstable", "records-overwritten", "file-operation-failed")
"""An archive does not bring these findings back, nor those about services: they depend on time, inodes or the boot."""


def expected(archive):
    """Return what the agent that wrote an archive answered."""
    return json.loads(archive.with_name(archive.name.replace(".tar.gz", ".json")).read_text())


WITH_INCIDENTS = [archive for archive in ARCHIVES if "recorded_at" in expected(archive)]
"""The archives since 0.8.0. They also have what `incidents` provokes."""
WITH_AUTO_BACKUP = [archive for archive in ARCHIVES if "daemons" in expected(archive)]
"""The archives since 0.9.0. They also have the backup of head-agent.auto.ini, and the daemons that have run."""
WITH_OUTAGE = [archive for archive in ARCHIVES if "failed_parts" in expected(archive)]
"""The archives since 0.11.0. They also have a failed part of a group, and a service whose bound unit has crashed."""
WITH_SECRET = [archive for archive in ARCHIVES if "markers" in expected(archive)]
"""The archives since 0.12.0. They also have the head's marker in the trash, and a text with a masked word."""


def archive_id(archive):
    return f"{archive.parts[-3]}-{archive.name.partition('.')[0]}"


def claims_of(token):
    return jwt.decode(token, options={"verify_signature": False})


def unpack_state(archive, directory):
    """Unpack only the state directory, without the 64 MB of etcd's log. Returns its path."""
    with tarfile.open(fileobj=io.BytesIO(_without_log(archive))) as tar:
        tar.extraction_filter = tarfile.fully_trusted_filter
        tar.extractall(directory)
    return directory / STATE.lstrip("/")


@functools.cache
def _without_log(archive):
    small = io.BytesIO()
    with tarfile.open(archive, "r:gz") as source, tarfile.open(fileobj=small, mode="w") as target:
        for one in source:
            if f"/{one.name}".startswith(STATE) and not one.name.endswith(".wal"):
                target.addfile(one, source.extractfile(one) if one.isfile() else None)
    return small.getvalue()


def write_state(commit: str, directory: Path) -> None:
    """Let the package of a commit write the state of a head alone, and of the same head on etcd."""
    package = packages.previous(commit)
    directory.mkdir(parents=True, exist_ok=True)
    with Heads(installed=False) as run:
        head = run.boot("released", state_size="512M")
        use_fips_host_key(head)
        head.write(_BASE_INI, "database.password = secret\n", 0o600)
        head.write(CONFIG, f"[files]\nroot = {_STORE}\nmin_age = 1s\n[boot]\ndirectory = {BOOT}\n")
        head.run("chmod", "755", _STORE)
        dpkg(head, package, "--force-confold")
        auto = _set_up(head)
        made = {"auto": auto, "prune": _prune(head), "revoked": _revoke(head), "uploads": _upload(head)}
        _make_versions(head)
        _fill(head)
        made["ignored"] = _ignore(head)
        incidents.crash_agent(head)
        incidents.stop_required_unit(head)
        incidents.crash_bound_unit(head)
        incidents.fail_file_operations(head, "trashed.iso")
        _save(head, directory / "single.tar.gz", made)
        head.run("cw-headctl", "token", "--join")
        _create(head, "images", {"name": "on-etcd"})
        incidents.revert_etcd(head)
        _save(head, directory / "etcd.tar.gz", made)
        cluster = Cluster(run, [head])
        cluster.join(_install_second_head(run, package))
        (directory / "lost-heads.json").write_text(incidents.stop_second_head(cluster))
        for member in cluster.heads:
            member.crash()


def _install_second_head(run, package):
    head = run.boot("second", state_size="512M")
    head.write(CONFIG, f"[head]\nuid = {head.uid}\n")
    dpkg(head, package, "--force-confold")
    head.run("cw-headctl", "setup")
    return head


def _set_up(head):
    """Let `setup` choose the uid, the key and the port. Returns what it has stored, by key."""
    head.run("cw-headctl", "setup")
    stored = configparser.ConfigParser()
    stored.read_string(head.path(AUTO_CONFIG).read_text())
    head.uid = stored["head"]["uid"]
    return {f"{section}.{key}": value for section in stored.sections() for key, value in stored[section].items()}


def _create(head, kind, body):
    answer = head.api("POST", f"/{kind}", body)
    assert answer.status == 201, answer.body


def _token(head):
    return head.api("POST", "/head/token", {"permissions": ["ImagesRead"], "lifespan": "366d"}).data["token"]


def _prune(head):
    """Upload an image, and prune it. Returns the id for the undo."""
    head.write("/root/pruned", "content of pruned")
    head.run("cw-headctl", "images", "add", "pruned", "/root/pruned")
    return head.api("POST", "/images/prune", {"older_than": "0"}).data["prune"]


def _revoke(head):
    token = _token(head)
    head.run("cw-headctl", "token", "revoke", claims_of(token)["jti"])
    return token


def _upload(head):
    """Upload a file of each kind, and verify the checksums. Returns the contents by their routes."""
    for name in ("content", "kernel", "initramfs", "iso"):
        head.write(f"/root/{name}", f"uploaded {name}")
    for command in (
        "images add uploaded /root/content",
        "bootconfigs add uploaded-boot --image uploaded --kernel /root/kernel --initramfs /root/initramfs --wait",
        "repos add uploaded-repo --iso /root/iso",
        "files verify",
    ):
        head.run("cw-headctl", *command.split())
    routes = ("image/uploaded/content", "bootconfig/uploaded-boot/kernel", "bootconfig/uploaded-boot/initramfs")
    return {f"/{route}": f"uploaded {route.rpartition('/')[2]}" for route in (*routes, "repo/uploaded-repo/iso")}


def _make_versions(head):
    """Give a boot configuration a history, with a version that the head has refused."""
    change = ("cw-headctl", "bootconfigs", "set", "uploaded-boot", "--cmdline")
    head.run(*change, "quiet && broken")
    wait_for(lambda: head.api("GET", HISTORY).data[-1]["refused"], "the refusal")
    head.run(*change, "quiet", "--wait")


def _fill(head):
    names = "a.squashfs a.vmlinuz a.iso a.ks trashed.iso"
    head.run("sh", "-c", f'cd {_STORE}; for f in {names}; do echo "content of $f" > $f; done; touch -d -2days {names}')
    head.write(f"{_STORE}/a.ks", f"url --url=http://head/repo?token={SECRET_WORD}\n")
    _create(head, "images", {"name": "image", "description": "Größe ✓", "content": {"filename": "a.squashfs"}})
    boot = {"name": "boot", "image": "image", "kernel": {"filename": "a.vmlinuz"}, "cmdline": "ks=http://head/a.ks"}
    _create(head, "bootconfigs", boot)
    _create(head, "repos", {"name": "repo", "iso": {"filename": "a.iso"}})
    plan = ("cw-headctl", "files", "rm", "trashed.iso", "--dry-run")
    wait_for(lambda: head.run(*plan, check=False).returncode == 0, "the unused file")
    head.run("cw-headctl", "files", "rm", "trashed.iso", "--yes")
    head.run("cw-headctl", "database", "backup")
    _create(head, "images", {"name": "after-backup"})


def _ignore(head):
    """Cause a finding with an item, and ignore it. Returns its ID."""
    _create(head, "repos", {"name": "lost", "iso": {"filename": "lost.iso"}})

    def find():
        return [one["id"] for one in head.api("GET", "/head/doctor").data["findings"] if "lost.iso" in one["items"]]

    (finding_id,) = wait_for(find, "the finding")
    head.run("cw-headctl", "status", "--ignore", finding_id, check=False)
    return finding_id


def served(head):
    """Return the content of each file that nodes get from the boot directory, by its path."""
    paths = head.run("find", "-L", BOOT, "-type", "f", "-not", "-path", "*/.*").stdout.split()
    return {path: head.run("cat", path).stdout for path in paths}


def _save(head: Head, archive: Path, made: dict) -> None:
    info = head.api("GET", "/head/peerurl").data
    findings = [finding for finding in head.api("GET", "/head/doctor").data["findings"] if finding["id"]]
    transient = [one for one in findings if one["cause"] in _TRANSIENT_CAUSES or one["check"] == "services"]
    backups = head.api("GET", "/database/backups").data
    services = json.loads(head.path(f"{STATE}/services.json").read_text())
    found = {
        **made,
        "uid": head.uid,
        "cluster": info["cluster"],
        "ca_pem": info["ca_pem"],
        "token": _token(head),
        "store": _STORE,
        "served": served(head),
        "history": head.api("GET", HISTORY).data,
        "findings": sorted(finding["id"] for finding in findings if finding not in transient),
        "transient_findings": transient,
        "daemons": services["daemons"],
        "failed_parts": services["part_failures"],
        "markers": [marker.name for marker in head.path(_STORE).glob(".trash/head-*")],
        "recorded_at": datetime.now(UTC).isoformat(),
        "failed_files": incidents.wait_for_finding(head, "file-operation-failed")["items"],
        "records": {kind: head.api("GET", f"/{kind}").data for kind in (*KINDS, "heads")},
        "backups": [backup["name"] for backup in backups],
        "kept_until": {backup["name"]: backup["kept_until"] for backup in backups},
        "trash": [file["filename"] for file in head.api("GET", "/head/files/trash").data],
    }
    stop_with_etcd(head)
    paths = (STATE, CONFIG, AUTO_CONFIG, str(AUTO_BACKUP), _BASE_INI, _STORE, BOOT)
    head.run("sh", "-c", f"tar -C / -czf /root/state.tar.gz {shlex.join(path.lstrip('/') for path in paths)}")
    archive.write_bytes(head.path("/root/state.tar.gz").read_bytes())
    text = json.dumps(found, indent=1, sort_keys=True)
    archive.with_name(archive.name.replace(".tar.gz", ".json")).write_text(f"{text}\n")
    incidents.start_agent(head)
