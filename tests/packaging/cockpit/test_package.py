"""The page runs from its package, beside a head of the last release."""

import subprocess

import pytest
from playwright.sync_api import expect

from tests.packaging.cockpit.steps import (
    SECONDS,
    add_users,
    checkbox,
    choose,
    click,
    confirm,
    dialog,
    in_store,
    put_files,
    read_object,
    result,
)
from tests.support.booted.installing import answering, dpkg, platform
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def desk(client):
    return client


@pytest.fixture(scope="module")
def cluster(bare, desk, previous, current, tmp_path_factory):
    build = [CHECKOUT / "packaging/deb/build-cockpit", CHECKOUT, tmp_path_factory.mktemp("page")]
    page_package = subprocess.run(build, check=True, capture_output=True, text=True).stdout.strip()
    new, old = heads = bare.boot_all("new", "old")
    for head, package in zip(heads, (current, previous), strict=True):
        platform(head, "[files]\nroot = /srv/store\nmin_age = 1s\n")
        dpkg(head, package, "--force-confold")
        answering(head)
    dpkg(new, CHECKOUT / page_package)
    add_users(new)
    new.systemctl("start", "cockpit.socket")
    made = Cluster(bare, [new])
    made.join(old)
    made.settled(seconds=SECONDS)
    new.run("cw-headctl", "bootconfigs", "add", "compute", "--kernel", "-", "--cmdline", "first", stdin="\0kernel")
    new.run("cw-headctl", "bootconfigs", "set", "compute", "--cmdline", "second", "--wait")
    yield made
    for head in heads:
        head.crash()
    bare.shut_down_all(heads)


def test_the_page_acts_on_a_head_of_the_last_release(log_in, cluster):
    _, old = cluster.heads
    put_files(old, "site.img")
    page = log_in("alice")
    choose(page, "old")
    expect(page.locator("#about")).to_have_text(f"version {answering(old)}")

    checkbox(page, "site.img").check()
    click(page, "Move 1 file to the trash")
    confirm(page)
    expect(result(page)).to_contain_text("Moved to the trash: 1 file")
    click(page, "Restore site.img")
    expect(result(page)).to_contain_text("The file is back")
    assert in_store(old, "site.img").exists()

    click(page, "History compute")
    click(page, "Roll back to version 1")
    expect(dialog(page).get_by_role("listitem")).to_have_text(["cmdline: from second to first"])
    confirm(page)
    expect(result(page)).to_contain_text("Rolled back")
    wait_for(lambda: read_object(old, "/bootconfig/compute")["cmdline"] == "first", "the rollback")
