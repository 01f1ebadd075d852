"""The page for Cockpit, in a real browser that logs in to Cockpit on a head of a cluster of three.

The test also makes build/cockpit.png. The README's picture is such a one, cut below the services, with 128 colours.
"""

import json
import re
import shlex
from collections.abc import Callable, Iterator

import msgspec
import pytest
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from agent.base.text import advice
from agent.base.text.advice import Message, ctl
from tests.demo import images
from tests.demo.throwaway import create_objects, furnish
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import UNIT
from tests.support.heads.layers import CHECKOUT

pytestmark = pytest.mark.release


PAGE = "cockpit/@localhost/clusterware-head-agent/index.html"
PASSWORD = "correct horse"
AGENT = ("clusterware-head-agent.socket", UNIT)
SECONDS = 60.0
"""That a busy machine may take for anything."""
USES = ("booted", "unused images", "unused files", "kept", "trash", "outside the store", "free")
expect.set_options(timeout=SECONDS * 1000)


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    """Three heads. The first has services, images, and Cockpit with three users."""
    machines = heads.boot_all("head1", "head2", "head3")
    head = machines[0]
    furnish(head)
    made = Cluster(heads, config="[boot]\ndirectory = /srv/boot\n")
    made.start(machines)
    images.make(head.path(head.store))
    create_objects(head)
    for name, group in (("alice", "clusterware-admin"), ("bob", "sudo"), ("carol", "users")):
        head.run("useradd", "--create-home", "--groups", group, "--shell", "/bin/bash", name)
        head.run("chpasswd", stdin=f"{name}:{PASSWORD}\n")
    head.systemctl("start", "cockpit.socket")
    made.settled(seconds=SECONDS)
    head.run("cw-headctl", "--all-heads", "files", "sync", "--yes")
    yield made
    heads.shut_down_all(machines)


@pytest.fixture(scope="module")
def head(cluster: Cluster) -> Head:
    """The head that Cockpit runs on."""
    return cluster.heads[0]


@pytest.fixture(scope="module")
def browser(heads: Heads, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """A browser on another machine of the heads' network."""
    program = tmp_path_factory.mktemp("browser") / "chromium"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(heads.host("desk").argv("chromium-headless-shell"))} "$@"\n')
    program.chmod(0o755)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=program) as launched:
        yield launched


@pytest.fixture
def log_in(browser: Browser, head: Head) -> Iterator[Callable[[str], Page]]:
    """Logs a user in, and opens the page."""
    context = browser.new_context(ignore_https_errors=True, viewport={"width": 1100, "height": 700})
    context.set_default_timeout(SECONDS * 1000)

    def open_page(user: str) -> Page:
        page = context.new_page()
        page.goto(f"https://{head.address}:9090/{PAGE}")
        # The user has turned on administrative access before. It has an effect only for those who may.
        page.evaluate(f"localStorage.setItem('superuser:{user}', 'any')")
        page.fill("#login-user-input", user)
        page.fill("#login-password-input", PASSWORD)
        page.click("#login-button")
        return page

    yield open_page
    context.close()


@pytest.fixture
def page(log_in: Callable[[str], Page]) -> Page:
    """The page of an operator, on which everything is well."""
    page = log_in("alice")
    expect(page.get_by_role("heading", name="Everything is well")).to_be_visible()
    return page


def click(page: Page, name: str) -> None:
    """Click a button."""
    page.get_by_role("button", name=name, exact=True).first.click()


def confirm(page: Page) -> None:
    """Say yes to the question that the page asks."""
    page.locator("dialog .danger").click()


def test_a_service_is_stopped_in_the_table_and_started_where_it_is_missed(page: Page, head: Head) -> None:
    click(page, "Stop clusterware-dhcpd")
    confirm(page)
    finding = page.locator("#findings li", has_text="clusterware-dhcpd")
    expect(finding).to_contain_text("it is enabled and down")
    row = page.locator("#services tr", has_text="clusterware-dhcpd")
    expect(row.locator(".badge.failed")).to_have_text("stopped")
    expect(row.locator("code")).to_have_text("cw-headctl services start clusterware-dhcpd")
    assert head.show("clusterware-dhcpd", "ActiveState") == "inactive"
    page.screenshot(path=CHECKOUT / "build/cockpit.png", full_page=True)

    finding.get_by_role("button", name="Start").click()
    expect(page.get_by_role("heading", name="Everything is well")).to_be_visible()
    assert head.show("clusterware-dhcpd", "ActiveState") == "active"
    assert '"alice"' in head.run("journalctl", "--unit", UNIT, "--output", "json").stdout


@pytest.mark.rare
def test_a_finding_can_be_ignored_and_counted_again(page: Page, head: Head) -> None:
    head.systemctl("stop", "clusterware-dns")
    click(page, "Ignore services: clusterware-dns")
    expect(page.get_by_role("heading", name="Everything is well")).to_be_visible()
    page.get_by_text("1 ignored").click()
    click(page, "Count again services: clusterware-dns")
    expect(page.get_by_role("heading", name="1 thing to act on")).to_be_visible()
    head.systemctl("start", "clusterware-dns")


def test_a_file_is_removed_and_restored(page: Page, head: Head) -> None:
    file = head.path(head.store) / "rescue.iso"
    unmanaged = head.api("GET", "/head/files/unused").body["meta"]["unmanaged"]
    expect(page.locator("#unmanaged")).to_contain_text("rescue.iso")
    expect(page.locator("#unmanaged-size")).to_have_text(re.compile(rf"^{unmanaged['files']} files?, [\d.]+ \w?i?B$"))
    expect(page.locator("#unused")).not_to_contain_text("rescue.iso")
    page.screenshot(path=CHECKOUT / "build/cockpit-files.png", full_page=True)
    page.get_by_role("checkbox", name="rescue.iso").check()
    click(page, "Move 1 file to the trash")
    confirm(page)
    expect(page.locator("#trash")).to_contain_text("rescue.iso")
    assert not file.exists()
    click(page, "Restore rescue.iso")
    expect(page.locator("#trash")).to_have_text("The trash is empty.")
    assert file.exists()


def image_row(page: Page, name: str) -> Locator:
    return page.locator("#images tr", has=page.get_by_text(name, exact=True))


@pytest.mark.rare
def test_the_bar_divides_the_disk(page: Page, head: Head) -> None:
    usage = head.api("GET", "/head/files/usage").data
    bar, free = page.locator("#disk .bar"), page.locator("#disk .bar .free")
    expect(page.locator("#disk li")).to_have_text([re.compile(rf"^{use} [\d.]+ \w?i?B$") for use in USES])
    share = free.bounding_box()["width"] / bar.bounding_box()["width"]
    assert share == pytest.approx(usage["free"] / usage["size"], abs=0.05)
    assert page.locator("#disk .bar .booted").bounding_box()["width"] > 0


def test_an_image_shows_its_use_and_its_heads_and_its_name_stays_text(page: Page, cluster: Cluster) -> None:
    one, _, three = cluster.heads
    expect(image_row(page, "compute")).to_contain_text("3 of 3")
    hostile, filename = "<img src=x onerror=alert(1)> `id` " + "w" * 200, "<b>`id`.img"
    for head in cluster.heads[:2]:
        (head.path(head.store) / filename).write_text("content")
    uid = one.api("POST", "/images", {"name": hostile, "content": {"filename": filename}}).data
    row = image_row(page, hostile)
    expect(row).to_contain_text("unused since")
    expect(row).to_contain_text("2 of 3, missing on head3")
    finding = page.locator("#findings li", has_text=f"head3 lacks 1 file: {filename}")
    expect(finding.locator("code")).to_have_text([f"cw-headctl --head {three.uid} files sync"])
    expect(page.locator("main img, #images code")).to_have_count(0)
    assert page.evaluate("document.documentElement.scrollWidth") == page.viewport_size["width"]
    page.screenshot(path=CHECKOUT / "build/cockpit-images.png", full_page=True)

    one.run(*shlex.split(finding.locator("code").inner_text()), "--yes")
    expect(row).to_contain_text("3 of 3")
    one.api("DELETE", f"/image/{uid}")
    expect(row).to_have_count(0)


@pytest.mark.rare
def test_a_boot_configuration_shows_where_its_set_is_in_force(page: Page, head: Head) -> None:
    head.write("/root/kernel", "kernel")
    head.run("cw-headctl", "bootconfigs", "add", "<b>new", "--kernel", "/root/kernel")
    row = page.locator("#sets tr", has_text="<b>new")
    expect(row).to_contain_text("/boot/%3Cb%3Enew/boot.ipxe3 of 3")
    head.run("cw-headctl", "bootconfigs", "set", "<b>new", "--cmdline", "a ; b")
    expect(row).to_contain_text("0 of 3, not on head1: its cmdline has the word ;")
    page.screenshot(path=CHECKOUT / "build/cockpit-boot.png", full_page=True)
    head.run("cw-headctl", "bootconfigs", "rm", "--yes", "<b>new")


@pytest.mark.rare
def test_another_head_is_shown_and_a_head_that_stops_is_seen_at_once(page: Page, cluster: Cluster) -> None:
    third = cluster.heads[2]
    page.get_by_role("combobox").select_option("head3")
    expect(page.get_by_role("heading", level=1)).to_have_text("head3")
    row = page.locator("#heads tr", has=page.get_by_text("head3", exact=True))
    expect(row).to_contain_text("✓ head1 ✓ head2")
    expect(page.locator("#heads")).to_contain_text("leader")

    third.systemctl("stop", *AGENT)
    expect(row).to_contain_text("down")
    expect(row).to_contain_text("✗ not by head1 ✗ not by head2")
    expect(page.get_by_role("status")).to_contain_text("head3 cannot be reached")
    third.systemctl("start", *AGENT)
    expect(row).to_contain_text("✓ head1 ✓ head2")
    expect(page.get_by_role("status")).to_be_hidden()


def test_a_description_never_gets_into_a_command(page):
    uid, name = "a" * 32, "h2; echo `x` #"
    text = Message(t"{advice.head(uid)} is down: `{ctl('heads', 'evict', uid)}`")
    script = """async ([text, steps, name]) => (await import('./elements.js')).message(text, steps, () => name)
        .map(node => [node.nodeName, node.textContent]).filter(([, shown]) => shown)"""
    shown = page.evaluate(script, [str(text), json.loads(msgspec.json.encode(text.steps)), name])
    assert shown == [["#text", f"{name} is down: "], ["CODE", f"cw-headctl heads evict {uid}"]]
    assert page.evaluate(script, [str(text), [], name]) == [["#text", str(text)]]


@pytest.mark.rare
def test_without_an_agent_the_page_says_so_and_goes_on_when_it_is_back(page: Page, head: Head) -> None:
    head.systemctl("stop", *AGENT)
    expect(page.get_by_role("status")).to_contain_text("The agent of this head does not answer")
    expect(page.locator("section.old")).to_have_count(5)
    page.reload()
    expect(page.get_by_role("status")).to_contain_text("The agent of this head does not answer")
    head.systemctl("start", *AGENT)
    expect(page.get_by_role("heading", name="Everything is well")).to_be_visible()
    expect(page.locator("section.old")).to_have_count(0)


def test_who_has_no_rights_is_told_how_to_get_them(log_in: Callable[[str], Page]) -> None:
    page = log_in("carol")
    expect(page.get_by_role("status")).to_contain_text("usermod -aG clusterware-admin carol")
    expect(page.locator("main")).to_be_hidden()


def test_an_administrator_needs_no_group(log_in: Callable[[str], Page]) -> None:
    expect(log_in("bob").get_by_role("heading", name="Everything is well")).to_be_visible()


@pytest.mark.rare
def test_the_page_follows_the_theme_and_fits_a_phone(page: Page) -> None:
    background = "getComputedStyle(document.body).backgroundColor"
    light = page.evaluate(background)
    page.evaluate("localStorage.setItem('shell:style', 'dark')")
    page.reload()
    expect(page.locator("main")).to_be_visible()
    assert page.evaluate(background) != light
    page.set_viewport_size({"width": 360, "height": 740})
    assert page.evaluate("document.documentElement.scrollWidth") == 360
    expect(page.locator("#services td").first).to_have_css("display", re.compile("flex"))
