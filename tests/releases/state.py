"""State that releases wrote: `COMMIT/state/NAME.tar.gz`, and beside it `NAME.json` with what must be found.

An archive is relative to `/`. It has the state directory, the configuration, base.ini and the store of a head with the
first address of a run. It has no private SSH key; its TLS keys protect nothing. Never write one again with later code.
"""

from __future__ import annotations

import functools
import io
import json
import shlex
import tarfile
from pathlib import Path

from tests.support import packages
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import STATE, stop_with_etcd
from tests.support.heads.head import CONFIG, wait_for
from tests.support.installing import dpkg, platform

RELEASES = Path(__file__).parent
ARCHIVES = sorted(RELEASES.glob("*/state/*.tar.gz"))
KINDS = ("images", "bootconfigs", "repos")
_STORE = "/srv/store"


def expected(archive):
    """Return what the agent that wrote an archive answered."""
    return json.loads(archive.with_name(archive.name.replace(".tar.gz", ".json")).read_text())


def unpack_state(archive, directory):
    """Unpack only the state directory, without the 64 MB of etcd's log. Returns its path."""
    with tarfile.open(fileobj=io.BytesIO(_without_log(archive))) as tar:
        tar.extractall(directory)
    return directory / STATE.lstrip("/")


@functools.cache
def _without_log(archive):
    small = io.BytesIO()
    with tarfile.open(archive, "r|gz") as source, tarfile.open(fileobj=small, mode="w") as target:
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
        platform(head, f"[files]\nroot = {_STORE}\nmin_age = 1s\n")
        dpkg(head, package, "--force-confold")
        _fill(head)
        _save(head, directory / "single.tar.gz")
        head.run("cw-headctl", "token", "--join")
        _create(head, "images", {"name": "on-etcd"})
        _save(head, directory / "etcd.tar.gz")
        head.crash()


def _create(head, kind, body):
    answer = head.api("POST", f"/{kind}", body)
    assert answer.status == 201, answer.body


def _fill(head):
    names = "a.squashfs a.vmlinuz a.iso a.ks trashed.iso"
    head.run("sh", "-c", f'cd {_STORE}; for f in {names}; do echo "content of $f" > $f; done; touch -d -2days *')
    _create(head, "images", {"name": "image", "description": "Größe ✓", "content": {"filename": "a.squashfs"}})
    boot = {"name": "boot", "image": "image", "kernel": {"filename": "a.vmlinuz"}, "cmdline": "ks=http://head/a.ks"}
    _create(head, "bootconfigs", boot)
    _create(head, "repos", {"name": "repo", "iso": {"filename": "a.iso"}})
    wait_for(lambda: head.api("GET", "/head/files/unused").data, "the unused file")
    head.run("cw-headctl", "files", "rm", "trashed.iso", "--yes")
    head.run("cw-headctl", "database", "backup")
    _create(head, "images", {"name": "after-backup"})


def _save(head: Head, archive: Path) -> None:
    info = head.api("GET", "/head/peerurl").data
    token = head.api("POST", "/head/token", {"permissions": ["ImagesRead"], "lifespan": "366d"}).data["token"]
    found = {
        "uid": head.uid,
        "cluster": info["cluster"],
        "ca_pem": info["ca_pem"],
        "token": token,
        "store": _STORE,
        "records": {kind: head.api("GET", f"/{kind}").data for kind in (*KINDS, "heads")},
        "backups": [backup["name"] for backup in head.api("GET", "/database/backups").data],
        "trash": [file["filename"] for file in head.api("GET", "/head/files/trash").data],
    }
    stop_with_etcd(head)
    paths = (STATE, CONFIG, "/opt/scyld/clusterware/conf/base.ini", _STORE)
    head.run("sh", "-c", f"tar -C / -czf /root/state.tar.gz {shlex.join(path.lstrip('/') for path in paths)}")
    archive.write_bytes(head.path("/root/state.tar.gz").read_bytes())
    text = json.dumps(found, indent=1, sort_keys=True)
    archive.with_name(archive.name.replace(".tar.gz", ".json")).write_text(f"{text}\n")
    head.systemctl("start", "clusterware-head-agent.socket", "clusterware-head-agent.service")
