"""The page says what cw-headctl says, to those who may see it, on any screen.

The tests make build/cockpit-*.png. The README's picture is cockpit-readme.png with 128 colours,
cut below the services.
"""

import json
import re
import shlex

import msgspec
import pytest
from playwright.sync_api import expect

from agent.base.text import advice
from agent.base.text.advice import Message, ctl, systemctl
from agent.base.text.remote_advice import TAKE_HEAD_OPTION, direct_to_head
from tests.packaging.cockpit.steps import (
    checkbox,
    click,
    confirm,
    dialog,
    in_store,
    put_files,
    remove_files,
    row,
    take_picture,
    verdict,
)
from tests.support.heads.head import UNIT

pytestmark = [pytest.mark.release, pytest.mark.usefixtures("clean_stores")]

USES = ("booted", "unused images", "unused files", "files of the site", "kept", "trash", "outside the store", "free")


def format_message(page, text, steps, head="", names=()):
    """Return the name and the text of each node of a message."""
    script = """async ([text, steps, head, known]) => {
        const [{ element }, { message, names }] = await Promise.all([import("./elements.js"), import("./text.js")]);
        known.forEach(([uid, name]) => names.set(uid, name));
        const { childNodes } = element("p", {}, message(text, steps, head));
        return [...childNodes].map(node => [node.nodeName, node.textContent]);
    }"""
    return page.evaluate(script, [str(text), json.loads(msgspec.json.encode(steps)), head, names])


def test_a_service_is_stopped_in_the_table_and_started_where_it_is_missed(page, head):
    click(page, "Stop clusterware-dhcpd")
    expect(dialog(page).get_by_role("heading")).to_have_text("Stop clusterware-dhcpd on head1?")
    confirm(page)
    finding = page.locator("#findings li", has_text="clusterware-dhcpd")
    expect(finding).to_contain_text("it is enabled and down")
    service = row(page, "services", "clusterware-dhcpd")
    expect(service.locator(".badge.failed")).to_have_text("stopped")
    expect(service.locator("code")).to_have_text("cw-headctl services start clusterware-dhcpd")
    assert head.show("clusterware-dhcpd", "ActiveState") == "inactive"
    take_picture(page, "readme")

    finding.get_by_role("button", name="Start").click()
    expect(verdict(page)).to_have_text("Everything is well")
    assert head.show("clusterware-dhcpd", "ActiveState") == "active"
    assert '"alice"' in head.run("journalctl", "--unit", UNIT, "--output", "json").stdout


@pytest.mark.rare
def test_a_finding_can_be_ignored_and_counted_again(page, head):
    head.systemctl("stop", "clusterware-dns")
    click(page, "Ignore services: clusterware-dns")
    expect(verdict(page)).to_have_text("Everything is well")
    page.get_by_text("1 ignored").click()
    click(page, "Count again services: clusterware-dns")
    expect(verdict(page)).to_have_text("1 thing to act on")
    head.systemctl("start", "clusterware-dns")


def test_a_file_is_removed_and_restored(page, head):
    file = in_store(head, "rescue.iso")
    unmanaged = head.api("GET", "/head/files/unused").body["meta"]["unmanaged"]
    expect(page.locator("#unmanaged")).to_contain_text("rescue.iso")
    expect(page.locator("#unmanaged-size")).to_have_text(re.compile(rf"^{unmanaged['files']} files?, [\d.]+ \w?i?B$"))
    expect(page.locator("#unused")).not_to_contain_text("rescue.iso")
    take_picture(page, "files")
    page.get_by_role("checkbox", name="rescue.iso").check()
    click(page, "Move 1 file to the trash")
    confirm(page)
    expect(page.locator("#trash")).to_contain_text("rescue.iso")
    assert not file.exists()
    click(page, "Restore rescue.iso")
    expect(page.locator("#trash")).to_have_text("The trash is empty.")
    assert file.exists()


@pytest.mark.rare
def test_the_bar_divides_the_disk(page, head):
    usage = head.api("GET", "/head/files/usage").data
    bar, free = page.locator("#disk .bar"), page.locator("#disk .bar .free")
    expect(page.locator("#disk li")).to_have_text([re.compile(rf"^{use} [\d.]+ \w?i?B$") for use in USES])
    share = free.bounding_box()["width"] / bar.bounding_box()["width"]
    assert share == pytest.approx(usage["free"] / usage["size"], abs=0.05)
    assert page.locator("#disk .bar .booted").bounding_box()["width"] > 0


@pytest.mark.rare
def test_the_bar_counts_a_file_of_the_site_apart_from_the_unused_ones(page, head):
    put_files(head, "site.img", content=bytes(20 * 2**20))
    click(page, "Rescan the store")

    expect(page.locator("#disk li", has_text="files of the site")).to_contain_text(re.compile(r" 2\d\.\d MiB$"))
    expect(page.locator("#disk li", has_text="unused files")).to_contain_text(re.compile(r" [\d.]+ (Ki)?B$"))
    assert page.locator("#disk .bar .of_site").bounding_box()["width"] > 0


@pytest.mark.rare
def test_among_very_many_images_one_with_a_problem_comes_first(page, cluster):
    one = cluster.heads[0]
    for head in cluster.heads:
        in_store(head, "good.img").write_bytes(bytes(9000))
    in_store(one, "small.img").write_bytes(b"\0")
    files = {f"good{number}": "good.img" for number in range(100)} | {"the smallest": "small.img"}
    uids = [one.api("POST", "/images", {"name": name, "content": {"filename": files[name]}}).data for name in files]
    try:
        first = page.locator("#images tr:has(td)").first
        expect(first).to_contain_text(re.compile("^the smallest.*1 of 3, missing on"))
        expect(page.locator("#images tr:has(td)")).to_have_count(100)
        expect(page.locator("#images-size")).to_contain_text("100 are shown")
    finally:
        for uid in uids:
            one.api("DELETE", f"/image/{uid}")


def test_an_image_shows_its_use_and_its_heads_and_its_name_stays_text(page, cluster):
    one, _, three = cluster.heads
    expect(row(page, "images", "compute")).to_contain_text("3 of 3")
    hostile, filename = "<img src=x onerror=alert(1)> `id` " + "w" * 200, "<b>`id`.img"
    for head in cluster.heads[:2]:
        (head.path(head.store) / filename).write_text("content")
    uid = one.api("POST", "/images", {"name": hostile, "content": {"filename": filename}}).data
    image = row(page, "images", hostile)
    expect(image).to_contain_text("unused since")
    expect(image).to_contain_text("2 of 3, missing on head3")
    finding = page.locator("#findings li", has_text=f"head3 lacks 1 file: {filename}")
    expect(finding.locator("code")).to_have_text([f"cw-headctl --head {three.uid} files sync"])
    expect(page.locator("main img, #images code")).to_have_count(0)
    assert page.evaluate("document.documentElement.scrollWidth") == page.viewport_size["width"]
    take_picture(page, "images")

    one.run(*shlex.split(finding.locator("code").inner_text()), "--yes")
    expect(image).to_contain_text("3 of 3")
    one.api("DELETE", f"/image/{uid}")
    expect(image).to_have_count(0)


@pytest.mark.rare
def test_a_boot_configuration_shows_where_its_set_is_in_force(page, head):
    head.write("/root/kernel", "kernel")
    head.run("cw-headctl", "bootconfigs", "add", "<b>new", "--kernel", "/root/kernel")
    bootconfig = row(page, "sets", "<b>new")
    expect(bootconfig).to_contain_text("/boot/%3Cb%3Enew/boot.ipxe")
    expect(bootconfig).to_contain_text("3 of 3")
    head.run("cw-headctl", "bootconfigs", "set", "<b>new", "--cmdline", "a ; b")
    expect(bootconfig).to_contain_text(re.compile(r"0 of 3not on head\d, head\d, head\d: its cmdline has the word ;"))
    take_picture(page, "boot")
    head.run("cw-headctl", "bootconfigs", "rm", "--yes", "<b>new")


def test_a_service_on_another_head_is_seen_and_its_advice_acts_there(page, cluster):
    one, two, _ = cluster.heads
    two.systemctl("stop", "clusterware-dhcpd")
    expect(verdict(page)).to_have_text("This head is well, but a service on another one is not")
    assert f"{verdict(page).inner_text()}." in one.run("cw-headctl", "status").stdout

    click(page, "Show head2")
    expect(page.get_by_role("heading", level=1)).to_have_text("head2")
    finding = page.locator("#problems li", has_text="clusterware-dhcpd")
    start, disable = (f"cw-headctl --head {two.uid} services {verb} clusterware-dhcpd" for verb in ("start", "disable"))
    expect(finding.locator("code")).to_have_text([start, disable])
    expect(row(page, "services", "clusterware-dhcpd").locator("code")).to_have_text(start)
    expect(row(page, "images", "compute")).to_contain_text("3 of 3")
    take_picture(page, "other-head")
    one.run("sh", "-c", start)
    expect(verdict(page)).to_have_text("Everything is well")


@pytest.mark.rare
def test_a_head_whose_services_are_not_known_is_not_well(page, cluster):
    one, _, three = cluster.heads
    one.run("cw-headctl", "heads", "maintenance", "head3", "--for", "10m")
    three.stop_agent()
    for finding in one.api("GET", "/head/doctor").data["findings"]:
        if finding["id"]:
            one.api("PUT", f"/head/doctor/ignored/{finding['id']}")
    expect(verdict(page)).to_have_text("This head is well, but the services of some heads are not known")
    three.start_agent(cluster.config)
    one.run("cw-headctl", "heads", "maintenance", "head3", "--end")


def test_each_command_of_another_head_has_its_option_or_its_place(page):
    uid = "a" * 32
    commands = [ctl(word, "x y") for _, word in TAKE_HEAD_OPTION]
    commands += [ctl("files", "accept-empty"), ctl("logs"), systemctl("stop", "x"), ctl("status").then(ctl("logs"))]
    for command in commands:
        text = Message(t"run {command}")
        directed = direct_to_head(text, uid)
        _, (_, line), *place = format_message(page, text, text.steps, uid, [[uid, "head2"]])
        if "(on " in str(directed):
            assert place == [["#text", " (type it on head2)"]]
        else:
            assert line == str(directed.commands[0])
        assert format_message(page, text, text.steps)[1:] == [["CODE", str(command)]]


def test_a_description_never_gets_into_a_command(page):
    uid, name = "a" * 32, "h2; echo `x` #"
    text = Message(t"{advice.head(uid)} is down: `{ctl('heads', 'evict', uid)}`")
    shown = format_message(page, text, text.steps, names=[[uid, name]])
    assert shown == [["#text", f"{name} is down: "], ["CODE", f"cw-headctl heads evict {uid}"]]
    assert format_message(page, text, []) == [["#text", str(text)]]


@pytest.mark.rare
def test_names_keep_their_spaces_and_squeeze_no_other_column(page, head):
    def measure_date():
        return row(page, "unmanaged", "rescue.iso").locator("[data-title=Modified] div").bounding_box()["height"]

    height = measure_date()
    put_files(head, "a b", "a  b", "w" * 250)
    click(page, "Rescan the store")
    expect(checkbox(page, "w" * 250)).to_be_visible()
    assert {"a b", "a  b"} <= set(page.locator("#unmanaged [data-title=File]").all_inner_texts())
    assert measure_date() == height
    assert page.evaluate("document.documentElement.scrollWidth") == page.viewport_size["width"]


def test_who_has_no_rights_is_told_how_to_get_them(log_in):
    page = log_in("carol")
    expect(page.get_by_role("status")).to_contain_text("usermod -aG clusterware-admin carol")
    expect(page.locator("main")).to_be_hidden()


def test_an_administrator_needs_no_group(log_in):
    expect(verdict(log_in("bob"))).to_have_text("Everything is well")


@pytest.mark.rare
def test_the_page_follows_the_theme_and_fits_a_phone(page, head):
    put_files(head, "old.img", "w" * 250)
    remove_files(head, "old.img")
    backgrounds = set()
    for theme in ("light", "dark"):
        page.evaluate(f"localStorage.setItem('shell:style', '{theme}')")
        page.reload()
        expect(checkbox(page, "w" * 250)).to_be_visible()
        expect(row(page, "sets", "compute")).to_contain_text("3 of 3")
        backgrounds.add(page.evaluate("getComputedStyle(document.body).backgroundColor"))
        for width in (1100, 360):
            page.set_viewport_size({"width": width, "height": 740})
            assert page.evaluate("document.documentElement.scrollWidth") == width
            take_picture(page, f"{theme}-{width}")
    assert len(backgrounds) == 2
    expect(page.locator("#services td").first).to_have_css("display", re.compile("flex"))
