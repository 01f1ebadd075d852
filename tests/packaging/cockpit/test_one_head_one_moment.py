"""All that the page shows, and all that its buttons act on, belongs to one head and to this moment."""

import re

import pytest
from playwright.sync_api import expect

from tests.packaging.cockpit.steps import (
    AGENT,
    button,
    checkbox,
    choose,
    click,
    confirm,
    dialog,
    in_store,
    put_files,
    remove_files,
    result,
    row,
    take_picture,
    verdict,
)

pytestmark = [pytest.mark.release, pytest.mark.usefixtures("clean_stores")]


def test_restore_brings_back_the_file_of_its_row(page, head):
    put_files(head, "build.img", content=b"\0older")
    remove_files(head, "build.img")
    expect(row(page, "trash", "build.img")).to_have_count(1)
    put_files(head, "build.img", content=b"\0newer" * 2000)
    remove_files(head, "build.img")
    expect(row(page, "trash", "build.img")).to_have_count(2)

    row(page, "trash", "build.img").first.get_by_role("button").click()

    expect(result(page)).to_contain_text("The file is back in the store")
    assert in_store(head, "build.img").read_bytes() == b"\0newer" * 2000
    click(page, "Restore build.img")
    expect(result(page)).to_contain_text("This has failed")
    assert in_store(head, "build.img").read_bytes() == b"\0newer" * 2000


def test_another_head_gets_no_tick_and_no_plan_of_the_former_one(page, cluster):
    one, two, _ = cluster.heads
    for head in (one, two):
        put_files(head, "site.img")
    click(page, "Rescan the store")
    checkbox(page, "site.img").check()
    expect(button(page, "Move 1 file to the trash")).to_be_visible()

    # Press Move and choose head2 before the plan has arrived.
    left = page.evaluate(
        """uid => {
            document.querySelector("#file-actions button").click();
            const select = document.querySelector("select");
            select.value = uid;
            select.dispatchEvent(new Event("change"));
            return document.querySelectorAll("main button, main td").length;
        }""",
        two.uid,
    )

    assert left == 0
    expect(checkbox(page, "site.img")).not_to_be_checked()
    expect(dialog(page)).to_have_count(0)
    checkbox(page, "site.img").check()
    click(page, "Move 1 file to the trash")
    expect(dialog(page).get_by_role("heading")).to_contain_text("to the trash of head2?")
    confirm(page)
    expect(result(page)).to_contain_text("head2: Move 1 file to the trash")
    assert not in_store(two, "site.img").exists()
    assert in_store(one, "site.img").exists()


def test_a_file_that_was_moved_loses_its_tick_before_the_list_is_read_again(page, head):
    put_files(head, "site.img")
    click(page, "Rescan the store")
    checkbox(page, "site.img").check()
    page.evaluate("async () => { (await import('./state.js')).HeadState.prototype.refresh = () => {} }")
    click(page, "Move 1 file to the trash")
    confirm(page)
    expect(result(page)).to_contain_text("Moved to the trash")
    expect(checkbox(page, "site.img")).not_to_be_checked()


@pytest.mark.rare
def test_an_action_that_ends_after_a_change_of_head_names_its_head_and_closes_no_dialog(page, head):
    waiting = "[Service]\nExecStartPre=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.1; done; exit 1'\n"
    drop_in = head.write("/etc/systemd/system/chronyd.service.d/wait.conf", waiting)
    head.systemctl("daemon-reload")
    click(page, "Start chronyd")
    choose(page, "head2")
    click(page, "Stop httpd")
    expect(dialog(page)).to_be_visible()

    head.write("/run/go", "")

    expect(page.locator("#results")).to_contain_text("head1: Start chronyd")
    expect(dialog(page)).to_be_visible()
    drop_in.unlink()
    head.systemctl("daemon-reload")
    head.systemctl("reset-failed")


def test_ticks_stay_while_the_list_changes(page, head):
    put_files(head, "large.img", content=bytes(10**6))
    remove_files(head, "large.img")
    put_files(head, "a.img", "b.img")
    click(page, "Rescan the store")
    checkbox(page, "a.img").check()
    checkbox(page, "b.img").check()

    head.run("cw-headctl", "files", "restore", "large.img")

    expect(checkbox(page, "large.img")).not_to_be_checked()
    expect(checkbox(page, "a.img")).to_be_checked()
    expect(checkbox(page, "b.img")).to_be_focused()
    click(page, "Move 2 files to the trash")
    expect(dialog(page).get_by_role("listitem")).to_contain_text(["a.img", "b.img"])


@pytest.mark.rare
def test_the_files_of_the_site_follow_a_rescan(page, head):
    expect(checkbox(page, "rescue.iso")).to_be_visible()
    in_store(head, "copied.img").write_bytes(b"\0content")

    def rescan_until(condition):
        for _ in range(30):
            click(page, "Rescan the store")
            expect(button(page, "Rescan the store")).to_be_enabled()
            if condition():
                return
        pytest.fail("the list is old")

    rescan_until(checkbox(page, "copied.img").is_visible)
    checkbox(page, "copied.img").check()
    menu = head.write("/srv/tftp/pxelinux.cfg/default", "APPEND root=live:http://head/copied.img\n")
    rescan_until(checkbox(page, "copied.img").is_hidden)
    expect(button(page, "Move 1 file to the trash")).to_be_hidden()
    menu.unlink()


def test_without_its_agent_the_page_knows_nothing_and_has_no_button(page, head, cluster):
    checkbox(page, "rescue.iso").check()
    click(page, "Move 1 file to the trash")
    expect(dialog(page)).to_be_visible()

    head.systemctl("stop", *AGENT)
    try:
        expect(verdict(page)).to_have_text("The state of head1 is not known")
        expect(page.locator("#verdict")).to_contain_text("the agent of this head does not answer")
        expect(page.locator("button, td")).to_have_count(0)
        take_picture(page, "no-agent")
        page.reload()
        expect(page.locator("#verdict")).to_contain_text("the agent of this head does not answer")
    finally:
        head.systemctl("start", *AGENT)
    expect(verdict(page)).to_have_text("Everything is well")
    assert in_store(head, "rescue.iso").exists()


def test_without_a_quorum_old_records_say_so_and_no_button_writes(page, cluster):
    notes = page.locator("[data-records]", has_text="head1 has no quorum")
    checkbox(page, "rescue.iso").check()
    for other in cluster.heads[1:]:
        other.freeze()
    try:
        expect(notes).to_have_count(4)
        expect(button(page, "Move 1 file to the trash")).to_be_disabled()
        expect(button(page, "Rescan the store")).to_be_enabled()
        button(page, "Move 1 file to the trash").dispatch_event("click")
        take_picture(page, "no-quorum")
        expect(dialog(page)).to_have_count(0)
    finally:
        for other in cluster.heads[1:]:
            other.thaw()
    expect(notes).to_have_count(0)
    expect(verdict(page)).to_have_text("Everything is well")


def test_an_ended_session_is_not_blamed_on_the_agent(page, head):
    head.run("systemctl", "stop", "cockpit.service")
    expect(page.get_by_role("status")).to_contain_text("The session of Cockpit has ended")
    expect(page.locator("main")).to_be_hidden()


@pytest.mark.rare
def test_the_page_shows_a_maintenance_and_no_control_character(page, head):
    uid = head.api("POST", "/images", {"name": "plain", "content": {"filename": "a\u202egpj.img"}}).data
    head.run("cw-headctl", "heads", "maintenance", "head3", "--for", "1h")
    try:
        expect(row(page, "heads", "head3")).to_contain_text("maintenance until")
        expect(row(page, "heads", "head2")).to_contain_text("2 of 2")
        expect(page.locator("#images tr:has(td)").first).to_contain_text("plain")
        expect(page.locator("#findings")).to_contain_text("gpj.img")
        expect(page.locator("main")).not_to_contain_text("\u202e")
    finally:
        head.run("cw-headctl", "heads", "maintenance", "head3", "--end")
        head.api("DELETE", f"/image/{uid}")


@pytest.mark.rare
def test_a_witness_has_a_row_and_counts_among_those_who_hear(page, heads, head):
    witness = heads.boot("arbiter")
    witness.start_agent("")
    witness.run("sh", "-c", head.run("cw-headctl", "token", "--join").stdout.strip() + " --witness")
    try:
        expect(row(page, "heads", "arbiter")).to_contain_text(re.compile("witness.*up.*3 of 3"))
        expect(row(page, "heads", "head2")).to_contain_text(re.compile("3 of 3:.*✓ arbiter"))
        assert re.search(r"(?m)^ *head2 .* 3 of 3 ", head.run("cw-headctl", "status", check=False).stdout)
    finally:
        witness.run("cw-headctl", "leave", "--yes")
        heads.shut_down(witness)
    expect(row(page, "heads", "arbiter")).to_have_count(0)


@pytest.mark.rare
@pytest.mark.parametrize("outage", ["stopped", "frozen"])
def test_a_head_that_does_not_answer_is_not_known(page, cluster, outage):
    third = cluster.heads[2]
    choose(page, "head3")
    expect(verdict(page)).to_have_text("Everything is well")
    expect(row(page, "heads", "head3")).to_contain_text("✓ head1 ✓ head2")
    expect(page.locator("#heads")).to_contain_text("leader")

    page.evaluate("async () => (await import('./view.js')).showResult('An earlier result', [])")
    if outage == "stopped":
        third.systemctl("stop", *AGENT)
    else:
        third.freeze()
    try:
        expect(row(page, "heads", "head3")).to_contain_text("✗ not by head1 ✗ not by head2")
        expect(verdict(page)).to_have_text("The state of head3 is not known", timeout=10_000)
        expect(result(page)).to_contain_text("An earlier result")
        choose(page, "head1")
        expect(verdict(page)).to_contain_text("to act on")
        choose(page, "head3")
        expect(verdict(page)).to_have_text("The state of head3 is not known")
        expect(page.locator("button")).to_have_count(0)
    finally:
        if outage == "stopped":
            third.systemctl("start", *AGENT)
        else:
            third.thaw()
    expect(verdict(page)).to_have_text("Everything is well")


@pytest.mark.rare
def test_the_page_returns_to_its_own_head_when_the_chosen_one_is_evicted(page, cluster):
    one, _, three = cluster.heads
    choose(page, "head3")
    three.systemctl("stop", *AGENT)
    expect(row(page, "heads", "head3")).to_contain_text("down")

    one.run("cw-headctl", "heads", "evict", "head3", "--yes")

    expect(result(page)).to_contain_text("head3 is no longer in the cluster")
    expect(page.get_by_role("heading", level=1)).to_have_text("head1")
    expect(page.get_by_role("combobox")).to_have_value(one.uid)
    expect(page.locator("#services")).to_contain_text("clusterware-dhcpd")
    expect(page.locator("body")).not_to_contain_text(three.uid)
    three.systemctl("start", *AGENT)
    cluster.rejoin(three)
