"""What an operator does in the page, and what a colleague does meanwhile on a head."""

from playwright.sync_api import expect

from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.layers import CHECKOUT

PASSWORD = "correct horse"
AGENT = ("clusterware-head-agent.socket", UNIT)
SECONDS = 60.0
"""That a busy machine may take for anything."""
expect.set_options(timeout=SECONDS * 1000)


def add_users(head):
    """Add an operator, an administrator, and a user without rights."""
    for name, group in (("alice", "clusterware-admin"), ("bob", "sudo"), ("carol", "users")):
        head.run("useradd", "--create-home", "--groups", group, "--shell", "/bin/bash", name)
        head.run("chpasswd", stdin=f"{name}:{PASSWORD}\n")


def verdict(page):
    return page.locator("#verdict h2")


def result(page):
    return page.get_by_role("alert")


def dialog(page):
    return page.get_by_role("dialog")


def button(page, name):
    return page.get_by_role("button", name=name, exact=True).first


def click(page, name):
    button(page, name).click()


def confirm(page):
    dialog(page).locator(".danger").click()


def choose(page, name):
    page.get_by_role("combobox").select_option(label=name)
    expect(page.get_by_role("heading", level=1)).to_have_text(name)


def checkbox(page, filename):
    return page.get_by_role("checkbox", name=filename, exact=True)


def row(page, table, name):
    """Return the rows with this name in the column of names."""
    names = page.locator("td:first-child, [data-title=File]").get_by_text(name, exact=True)
    return page.locator(f"#{table} tr", has=names)


def take_picture(page, name):
    page.screenshot(path=CHECKOUT / f"build/cockpit-{name}.png", full_page=True)


def in_store(head, filename):
    return head.path(head.store) / filename


def put_files(head, *filenames, content=b"\0content"):
    """Copy files of the site into the store, and wait until they are old enough to be removed."""
    for filename in filenames:
        in_store(head, filename).write_bytes(content)
    wait_until_removable(head, filenames)


def read_object(head, path):
    (fields,) = head.api("GET", path).data.values()
    return fields


def retire_upload(head, name):
    """Upload an image and remove it, so that a cleanup takes its file. Returns the name of that."""
    head.run("cw-headctl", "images", "add", name, "-", stdin=f"\0{name}")
    filename = read_object(head, f"/image/{name}")["content"]["filename"]
    head.run("cw-headctl", "images", "rm", "--yes", name)
    wait_until_removable(head, [filename])
    return filename


def wait_until_removable(head, filenames):
    def are_removable():
        planned = head.api("POST", "/head/files/remove?dry_run=1", {"filenames": list(filenames)}).data
        return len(planned) == len(filenames)

    wait_for(are_removable, "the files to be unused", SECONDS, pause=0.5)


def remove_files(head, *filenames):
    head.run("cw-headctl", "files", "rm", "--yes", "--force", "--", *filenames)
