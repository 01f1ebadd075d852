"""Values of a site that go into the agent's drop-ins, and that systemd must be able to use."""

import pytest

from tests.support.heads.head import CONFIG, UNIT, wait_for

pytestmark = pytest.mark.release

GID = 45001


@pytest.fixture(scope="module")
def head(heads):
    head = heads.boot("generated")
    head.start_agent()
    yield head
    heads.shut_down(head)


def assert_removes_a_file(head, store):
    head.run("sh", "-c", 'echo old > "$0/old.iso"', store)
    plan = ("cw-headctl", "files", "rm", "--dry-run", "--force", "old.iso")
    wait_for(lambda: head.run(*plan, check=False).returncode == 0, "an unused file")
    head.run("cw-headctl", "files", "rm", "--yes", "--force", "old.iso")
    assert not head.path(f"{store}/old.iso").exists()


def test_the_group_of_the_store_can_be_from_active_directory(head):
    """The agent failed with 216/GROUP. While the group had no name, nothing said why it could not remove files."""
    head.run("sh", "-c", f"chgrp {GID} {head.store}; chmod 2770 {head.store}")
    assert f"the group {GID} of {head.store}, which has no name" in head.run("cw-headctl", "setup").stdout

    head.write("/etc/group", head.path("/etc/group").read_text() + f"AD\\hpc admins 100%:x:{GID}:\n")

    assert "all well" in head.run("cw-headctl", "setup").stdout
    assert_removes_a_file(head, head.store)


def test_paths_and_addresses_can_have_the_special_characters_of_unit_files(head):
    odd = "/srv/a \"b\" 'c' %n $HOME ${x}\\t:ü"
    head.run("sh", "-c", 'mkdir "$0" && mount -t tmpfs -o mode=755 odd "$0"', odd)
    head.run("sh", "-c", 'cp /etc/ssh/ssh_host_ed25519_key "$0/key"', odd)
    head.run("ip", "address", "add", "fe80::5/64", "dev", "lo", "nodad")
    listen = "0.0.0.0:52390, [fe80::5%lo]:01234, [0:0::1]:52390"
    api = f"[api]\nlisten = {listen}\nsocket = /run/50% of it.sock\n"
    head.write(CONFIG, f"[files]\nroot = {odd}/store\nmin_age = 1s\n[auth]\nssh_key = /{odd}/key\n{api}")

    assert "all well" in head.run("cw-headctl", "setup").stdout
    assert "[fe80::5]%lo:1234" in head.run("ss", "-Hltn").stdout
    assert head.run("cw-headctl", "token", "--lifespan", "1h", "--permissions", "HeadsRead").stdout.count(".") == 2
    assert_removes_a_file(head, f"{odd}/store")

    process = head.show(UNIT, "MainPID")
    head.write(CONFIG, f"[files]\nroot = {head.store}\n[auth]\nssh_key = /etc/key\\\n")
    refused = head.run("cw-headctl", "setup", check=False)
    assert (refused.returncode, "[auth] ssh_key" in refused.stderr) == (1, True)
    assert head.show(UNIT, "MainPID") == process
