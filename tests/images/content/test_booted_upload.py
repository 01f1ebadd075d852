"""Uploads in the sandbox of the unit."""

import json

import pytest

from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release
STORE = "/srv/store"


@pytest.mark.programs("setfacl")
def test_a_file_that_the_agent_cannot_see_is_uploaded_for_each_admitted_user_to_read(fresh):
    head = fresh(store_size="64M")
    head.start_agent()
    head.write("/root/image", b"image" * 2**22, 0o600)
    content = json.loads(head.run("cw-headctl", "--json", "images", "add", "a", "/root/image").stdout)["content"]
    checksum = ("runuser", "-u", "nobody", "--", "sha256sum", f"{STORE}/{content['filename']}")
    assert "Permission denied" in head.run(*checksum, check=False).stderr
    head.run("setfacl", "-m", "u:nobody:x", STORE)
    read = wait_for(lambda: head.run(*checksum, check=False).stdout, "the store's ACL to reach the upload", 60)
    assert content["chksum"] == f"sha256:{read.split()[0]}"

    head.run("truncate", "-s", "60M", "/root/large")
    assert "does not fit" in head.run("cw-headctl", "images", "add", "b", "/root/large", check=False).stderr

    head.write(f"{STORE}/private", "image", 0o600)
    refusal = head.run("cw-headctl", "images", "add", "c", f"{STORE}/private", check=False).stderr
    head.run("sh", "-c", refusal.partition("Run: ")[2])
    assert "Registered private" in head.run("cw-headctl", "images", "add", "c", f"{STORE}/private").stdout
