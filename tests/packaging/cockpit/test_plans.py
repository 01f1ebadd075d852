"""A change is a plan, the confirmation of that plan, and its result."""

import os
import re

import pytest
from playwright.sync_api import expect

from tests.packaging.cockpit.steps import (
    button,
    checkbox,
    choose,
    click,
    confirm,
    dialog,
    in_store,
    put_files,
    read_object,
    remove_files,
    result,
    retire_upload,
    row,
    take_picture,
)

pytestmark = [pytest.mark.release, pytest.mark.usefixtures("clean_stores")]


def plan_move(page, *filenames):
    click(page, "Rescan the store")
    for filename in filenames:
        checkbox(page, filename).check()
    click(page, f"Move {len(filenames)} file{'s' * (len(filenames) > 1)} to the trash")


def test_move_all_takes_only_the_files_of_its_dialog(page, head):
    planned = retire_upload(head, "planned")
    click(page, "Rescan the store")
    click(page, "Move all to the trash")
    expect(dialog(page).get_by_role("listitem")).to_contain_text([planned])
    later = retire_upload(head, "later")

    confirm(page)

    expect(result(page)).to_contain_text("Moved to the trash: 1 file")
    assert not in_store(head, planned).exists()
    assert in_store(head, later).exists()
    assert in_store(head, "rescue.iso").exists()


def test_each_file_that_stays_has_the_reason_of_the_agent(page, head):
    put_files(head, "taken.img", "rewritten.img", "free.img")
    plan_move(page, "taken.img", "rewritten.img", "free.img")
    expect(dialog(page)).to_be_visible()
    head.api("POST", "/images", {"name": "taken", "content": {"filename": "taken.img"}})
    put_files(head, "rewritten.img", content=b"\0other")

    confirm(page)

    expect(result(page)).to_contain_text("Moved to the trash: 1 file")
    expect(result(page).get_by_role("listitem")).to_have_count(2)
    expect(result(page)).to_contain_text(re.compile(r"Not moved: taken\.img: \w"))
    take_picture(page, "result")
    assert in_store(head, "taken.img").exists()
    assert in_store(head, "rewritten.img").exists()
    head.api("DELETE", "/image/taken")


def test_a_full_disk_gets_its_warning_and_only_the_confirmed_trash_is_deleted(page, head):
    disk = os.statvfs(head.path(head.store))
    filler = int((disk.f_bavail - 0.08 * disk.f_blocks) * disk.f_frsize) - 15 * 2**20
    head.run("fallocate", "--length", str(filler), f"{head.store}/filler.img")
    put_files(head, "large.img", content=bytes(15 * 2**20))
    plan_move(page, "large.img")
    expect(dialog(page)).to_contain_text("deleted permanently after only one hour")
    expect(dialog(page)).not_to_contain_text("can be restored")
    confirm(page)
    expect(result(page)).to_contain_text("empty the trash")

    click(page, "Empty the trash")
    expect(dialog(page).get_by_role("heading")).to_have_text("Delete 1 file, 15.0 MiB from the trash of head1?")
    put_files(head, "later.img")
    remove_files(head, "later.img")
    confirm(page)
    expect(dialog(page), "the box is not ticked").to_be_visible()
    dialog(page).get_by_role("checkbox").check()
    confirm(page)

    expect(result(page)).to_contain_text("Deleted permanently: 1 file, 15.0 MiB")
    assert [file["filename"] for file in head.api("GET", "/head/files/trash").data] == ["later.img"]


def test_more_than_half_of_the_files_go_only_after_a_second_confirmation(page, head):
    filenames = [f"{number}.img" for number in range(9)]
    put_files(head, *filenames)
    plan_move(page, *filenames)
    expect(dialog(page)).to_contain_text("more than half of the store's files")
    expect(dialog(page)).not_to_contain_text("force")
    take_picture(page, "dialog")
    confirm(page)
    dialog(page).get_by_role("button", name="Cancel").click()
    assert in_store(head, "0.img").exists()

    click(page, "Move 9 files to the trash")
    dialog(page).get_by_role("checkbox").check()
    page.keyboard.press("Enter")
    expect(result(page)).to_contain_text("Moved to the trash: 9 files")


def test_a_plan_that_has_become_a_mistake_is_not_forced(page, head):
    filenames, others = ([f"{kind}{number}.img" for number in range(9)] for kind in "ab")
    put_files(head, *filenames, *others)
    plan_move(page, *filenames)
    expect(dialog(page).get_by_role("listitem")).to_have_count(9)
    for filename in others:
        in_store(head, filename).unlink()

    confirm(page)

    expect(result(page)).to_contain_text("The agent has refused to go on")
    expect(result(page)).not_to_contain_text("force")
    assert in_store(head, filenames[0]).exists()


@pytest.mark.rare
def test_an_unread_menu_stops_a_cleanup_and_not_a_file_that_is_named(page, head):
    filename = retire_upload(head, "old")
    menu = head.write("/srv/tftp/pxelinux.cfg/default", "APPEND quiet\n", 0o600)
    click(page, "Rescan the store")
    expect(page.locator("#search-warnings")).to_contain_text("A cleanup is refused: /srv/tftp/pxelinux.cfg/default")
    click(page, "Move all to the trash")
    expect(result(page)).to_contain_text("Nothing was moved")

    plan_move(page, filename)
    confirm(page)

    expect(result(page)).to_contain_text("Moved to the trash: 1 file")
    menu.unlink()
    head.api("GET", "/head/files/unused")


@pytest.mark.rare
def test_a_service_that_fails_to_start_shows_its_cause_and_a_command_that_works(page, head):
    override = "[Service]\nExecStart=\nExecStart=/bin/sh -c 'echo fatal error: no time source >&2; exit 1'\n"
    drop_in = head.write("/etc/systemd/system/chronyd.service.d/fail.conf", override)
    head.systemctl("daemon-reload")

    click(page, "Start chronyd")

    expect(result(page)).to_contain_text("Cannot start chronyd")
    expect(result(page)).to_contain_text("fatal error: no time source")
    expect(result(page)).not_to_contain_text("has each result")
    assert "no time source" in head.run("sh", "-c", result(page).locator("code").last.inner_text()).stdout
    take_picture(page, "failed-start")
    drop_in.unlink()
    head.systemctl("daemon-reload")
    head.systemctl("reset-failed")
    head.systemctl("stop", "chronyd")


@pytest.mark.rare
def test_the_trash_has_the_newest_first_and_a_filter(page, head):
    filenames = [f"large{number}.img" for number in range(124)]
    put_files(head, *filenames, content=bytes(10**4))
    remove_files(head, *filenames)
    put_files(head, "small.img")
    remove_files(head, "small.img")

    expect(page.locator("#trash tbody tr").first).to_contain_text("small.img")
    expect(page.locator("#trash tbody tr")).to_have_count(100)
    page.get_by_role("searchbox").fill("LARGE0.")
    expect(page.locator("#trash tbody tr")).to_have_text([re.compile("^large0.img")])


@pytest.mark.rare
def test_the_clean_of_a_finding_shows_its_plan_also_for_another_head(page, head):
    """A database of the size that causes the finding would take minutes to fill, so the page gets only the finding."""
    leftover = f".upload-{'0' * 32}.part"
    put_files(head, leftover)
    page.evaluate(
        """async () => {
            const { HeadState } = await import("./state.js");
            const { get } = HeadState.prototype;
            const action = { title: "Clean", method: "POST", path: "/database/clean" };
            const finding = { id: "1", level: "warning", check: "database", subject: "etcd", detail: "full", action };
            HeadState.prototype.get = function (source) {
                const { value } = get.call(this, source);
                return source === "report" && value ? { value: { ...value, findings: [finding] } } : { value };
            };
        }"""
    )
    choose(page, "head2")
    click(page, "Clean etcd")
    expect(dialog(page)).to_contain_text(leftover)
    confirm(page)
    expect(result(page)).to_contain_text("Done: ")
    assert not in_store(head, leftover).exists()


@pytest.mark.rare
def test_a_large_plan_is_sent_in_parts(page):
    script = """async () => {
        const { Agent } = await import("./agent.js");
        const agent = Object.assign(new Agent(), { request: async (_, __, { plan }) => plan });
        const data = [...Array(50).keys()].map(number => ({ filename: `é${number}`, size: 1 }));
        return Array.fromAsync(agent.postPlan("", { data, meta: { max_plan_bytes: 200 } }, ["filename"]));
    }"""
    parts = page.evaluate(script)
    assert [file for part in parts for file in part] == [{"filename": f"é{number}"} for number in range(50)]
    assert max(map(len, parts)) < 10


def test_a_rollback_goes_to_the_version_of_its_dialog(page, head):
    torn = in_store(head, "compute.squashfs").read_bytes()[:200]
    in_store(head, "torn.squashfs").write_bytes(torn)
    head.api("POST", "/images", {"name": "torn", "content": {"filename": "torn.squashfs"}})
    head.run("cw-headctl", "--all-heads", "files", "sync", "--yes", check=False)
    head.api("PATCH", "/bootconfig/compute", {"image": "torn"})

    expect(row(page, "sets", "compute")).to_contain_text("torn (nodes get compute)")
    expect(row(page, "images", "compute")).to_contain_text("compute (still served)")
    click(page, "History compute")
    expect(dialog(page).locator("tbody tr").first).to_contain_text("Refused: its image is truncated")
    take_picture(page, "history")
    click(page, "Roll back to version 1")
    expect(dialog(page).get_by_role("listitem")).to_have_text(["image: from torn to compute"])
    head.api("PATCH", "/bootconfig/compute", {"cmdline": "of a colleague"})
    confirm(page)
    expect(result(page)).to_contain_text("Nothing was rolled back")
    assert read_object(head, "/bootconfig/compute")["cmdline"] == "of a colleague"

    click(page, "History compute")
    click(page, "Roll back to version 1")
    expect(dialog(page).get_by_role("heading")).to_contain_text("Roll back compute to version 1, from head1")
    expect(dialog(page).get_by_role("listitem")).to_have_count(2)
    confirm(page)
    expect(result(page)).to_contain_text("Rolled back to version 1")
    expect(row(page, "sets", "compute")).to_contain_text("compute3 of 3")
    head.api("DELETE", "/image/torn")


@pytest.mark.rare
def test_the_history_offers_no_version_whose_kernel_is_on_no_head(page, cluster):
    one = cluster.heads[0]
    for kernel in ("first", "second"):
        one.write(f"/root/{kernel}", kernel)
    one.run("cw-headctl", "bootconfigs", "add", "gpu", "--kernel", "/root/first", "--wait")
    first = read_object(one, "/bootconfig/gpu")["kernel"]["filename"]
    one.run("cw-headctl", "bootconfigs", "set", "gpu", "--kernel", "/root/second", "--wait")
    try:
        click(page, "History gpu")
        expect(button(page, "Roll back to version 1")).to_be_visible()
        page.keyboard.press("Escape")
        for head in cluster.heads:
            in_store(head, first).unlink()

        click(page, "History gpu")

        expect(dialog(page).locator("tbody tr").last).to_contain_text("One of its files is on no head any more.")
        expect(button(page, "Roll back to version 1")).to_have_count(0)
    finally:
        one.run("cw-headctl", "bootconfigs", "rm", "--yes", "gpu")
