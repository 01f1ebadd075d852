"""A ClusterWare head: the images are in the platform's database, and the agent's own records are empty."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.field.files.booted_store import UNUSED, becomes_unused, kept, unused, write
from tests.support.etcd.members import server_certificate
from tests.support.heads import Head, Heads
from tests.support.heads.head import CONFIG
from tests.support.heads.layers import CHECKOUT
from tests.support.keys.pki import authority

pytestmark = pytest.mark.release

SETTINGS = """[files]
min_age = 1s
platform_url = https://127.0.0.1:8443/api/v1
platform_ca = /srv/platform/ca.pem
"""
TOKEN = "/etc/clusterware-head-agent/platform.token"


@pytest.fixture(scope="module")
def objects(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory with the platform's objects."""
    return tmp_path_factory.mktemp("platform")


@pytest.fixture(scope="module")
def server(heads: Heads, objects: Path) -> Iterator[subprocess.Popen[bytes]]:
    """The platform's API, on the head `platform`. Its certificate is from a CA of its own."""
    ca = authority()
    (objects / "ca.pem").write_text(ca.pem)
    certificate = str(server_certificate(ca, ["127.0.0.1"]).write(objects / "server.pem"))
    write_objects(objects, images=["image0"], bootconfigs=["kernel0"], repos=["iso0"])
    command = [sys.executable, "-m", "tests.support.fakes.platform_server", "8443", certificate, certificate, "secret"]
    # In the network of the head, with the files of this machine.
    with subprocess.Popen(heads.host("platform").argv(*command, str(objects)), cwd=CHECKOUT) as process:
        yield process
        process.terminate()


@pytest.fixture(scope="module")
def platform(heads: Heads, server: subprocess.Popen[bytes], objects: Path) -> Iterator[Head]:
    """A head whose store comes from the platform's base.ini."""
    head = heads.boot("platform")
    head.start_agent()
    base_ini = f"head.uid = {head.uid}\nstorage.path = {head.store}\n"
    head.write("/opt/scyld/clusterware/conf/base.ini", base_ini, 0o600)
    head.write("/srv/platform/ca.pem", (objects / "ca.pem").read_text())
    configure(head, "[files]\nmin_age = 1s\n")
    yield head
    heads.shut_down(head)


def configure(head: Head, text: str) -> None:
    """Change the configuration as an administrator does."""
    head.write(CONFIG, text)
    head.run("cw-headctl", "config", "apply")
    head.systemctl("restart", "clusterware-head-agent")


def write_objects(directory: Path, **filenames: list[str]) -> None:
    """Let the platform have one object for each file."""
    for collection, names in filenames.items():
        found = {f"{number:032d}": {"content": {"filename": name}} for number, name in enumerate(names)}
        (directory / f"{collection}.json").write_text(json.dumps(found))


def test_without_a_source_nothing_is_listed_and_both_ways_out_are_named(platform: Head) -> None:
    """All eight live images of such a head were listed as unused."""
    write(platform, "image0", "kernel0", "iso0", "old0")
    answer = platform.api("GET", UNUSED)
    assert (answer.status, answer.body["code"]) == (503, "references-unknown")
    assert "platform_url" in answer.body["reason"]
    assert "records_complete = yes" in answer.body["reason"]
    assert platform.api("DELETE", f"{UNUSED}?force=1").status == 503
    assert "platform_url" in platform.run("cw-headctl", "doctor", check=False).stdout


def test_the_platforms_store_is_recognized_under_a_second_path(platform: Head) -> None:
    """The store has moved to a larger disk, and one of the two configurations names a link."""
    platform.run("ln", "-s", platform.store, "/srv/moved")
    configure(platform, "[files]\nroot = /srv/moved\n")
    assert platform.api("GET", UNUSED).body["code"] == "references-unknown"


def test_the_platforms_objects_keep_their_files(platform: Head, server: subprocess.Popen[bytes], objects: Path) -> None:
    """A missing token, an unreachable platform and an empty kind fail closed, each with the command that helps."""
    configure(platform, SETTINGS)
    assert "platform.token" in platform.api("GET", UNUSED).body["reason"]
    platform.write(TOKEN, "secret\n", 0o640)
    platform.run("chgrp", "clusterware-agent", TOKEN)
    becomes_unused(platform, "old0")
    assert set(unused(platform)) == {"old0"}

    (objects / "repos.json").write_text(json.dumps({"1" * 32: {"urls": ["http://head1/storage/iso0"]}}))
    assert set(unused(platform)) == {"old0"}
    platform.run("mkdir", f"{platform.store}/images")
    (objects / "repos.json").write_text(json.dumps({"1" * 32: {"urls": ["http://mirror/pub/images"]}}))
    assert platform.api("GET", UNUSED).status == 503

    write_objects(objects, repos=[])
    reason = platform.api("DELETE", UNUSED).body["reason"]
    assert "cw-headctl files accept-empty repos" in reason
    platform.run("cw-headctl", "files", "accept-empty", "repos")
    assert "iso0" in kept(platform)  # released a moment ago

    server.terminate()
    server.wait(30)
    answer = platform.api("DELETE", f"{UNUSED}?force=1")
    assert answer.status == 503
    assert platform.path(f"{platform.store}/old0").exists()
