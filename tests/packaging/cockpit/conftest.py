"""A real browser that logs in to Cockpit on the first of three heads."""

import shlex
from contextlib import contextmanager

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.demo import images
from tests.demo.throwaway import create_objects, furnish
from tests.packaging.cockpit.steps import PASSWORD, SECONDS, add_users, verdict
from tests.support.booted.file_groups import hand_over
from tests.support.heads.cluster import Cluster

PAGE = "cockpit/@localhost/clusterware-head-agent/index.html"


@pytest.fixture(scope="module")
def desk(heads):
    """The operator's machine. It starts before the heads: a browser drops its requests while the network comes up."""
    return heads.host("desk")


@contextmanager
def form_cluster(heads):
    """Three heads. The first two have services, and the first has images, and Cockpit with three users."""
    machines = heads.boot_all("head1", "head2", "head3")
    head = machines[0]
    for machine in machines[:2]:
        furnish(machine)
    made = Cluster(heads, config="[boot]\ndirectory = /srv/boot\n")
    made.start(machines)
    images.make(head.path(head.store))
    create_objects(head)
    add_users(head)
    head.systemctl("start", "cockpit.socket")
    made.settled(seconds=SECONDS)
    head.run("cw-headctl", "--all-heads", "files", "sync", "--yes")
    yield made
    heads.shut_down_all(machines)


@pytest.fixture(scope="module")
def cluster(heads, desk, pytestconfig):
    with hand_over(pytestconfig, lambda: form_cluster(heads)) as made:
        yield made


@pytest.fixture(scope="module")
def head(cluster):
    """The head that Cockpit runs on."""
    return cluster.heads[0]


@pytest.fixture(scope="module")
def browser(desk, cluster, tmp_path_factory):
    """A browser on another machine of the heads' network."""
    program = tmp_path_factory.mktemp("browser") / "chromium"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(desk.argv("chromium-headless-shell"))} "$@"\n')
    program.chmod(0o755)
    options = ["--disable-gpu"]  # Otherwise Chromium emulates one.
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=program, args=options) as launched:
        yield launched


@pytest.fixture
def log_in(browser, head):
    """Logs a user in, and opens the page. An exception in its scripts fails the test."""
    context = browser.new_context(ignore_https_errors=True, viewport={"width": 1100, "height": 700})
    context.set_default_timeout(SECONDS * 1000)
    errors = []

    def open_page(user):
        page = context.new_page()
        page.on("pageerror", errors.append)
        page.goto(f"https://{head.address}:9090/{PAGE}")
        # The user has turned on administrative access before. It has an effect only for those who may.
        page.evaluate(f"localStorage.setItem('superuser:{user}', 'any')")
        page.fill("#login-user-input", user)
        page.fill("#login-password-input", PASSWORD)
        page.click("#login-button")
        return page

    yield open_page
    context.close()
    assert not [error.stack for error in errors]


@pytest.fixture
def page(log_in):
    """The page of an operator, on which everything is well."""
    page = log_in("alice")
    expect(verdict(page)).to_have_text("Everything is well")
    return page


@pytest.fixture
def clean_stores(cluster):
    """Remove the new files of each store after the test, and empty its trash."""
    before = {head.uid: set(head.path(head.store).iterdir()) for head in cluster.heads}
    yield
    for head in cluster.heads:
        for path in set(head.path(head.store).iterdir()) - before[head.uid]:
            if path.is_file():
                path.unlink()
        head.run("cw-headctl", "files", "empty-trash", "--yes")
