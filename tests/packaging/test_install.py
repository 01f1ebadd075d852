"""Installing the package."""

from collections.abc import Callable
from pathlib import Path

import pytest

from agent import __version__
from tests.support.booted.installing import NAME, active, answering, apt, dpkg, enabled, platform, put, state
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


def test_a_head_with_the_platform_needs_no_configuration(boot: Callable[[], Head], current: Path) -> None:
    head = boot()
    platform(head)

    output = apt(head, current)

    assert (state(head), active(head), enabled(head)) == (("ii", __version__), ["active"] * 2, ["enabled"] * 2)
    assert answering(head) == __version__
    assert head.run("cw-headctl", "config", "check").stdout.count("\n") == 1
    assert not [line for line in output.stdout.splitlines() if line.startswith((f"{NAME}:", "To do"))]
    assert head.run("id", "-un", head.show(UNIT, "User")).stdout == "clusterware-agent\n"
    assert head.run("sh", "-c", "find /usr/lib/clusterware-head-agent -name __pycache__ | head -n 1").stdout
    assert "ClusterWare head agent: Agent started" in head.run("journalctl", "--list-catalog").stdout


def test_an_unconfigured_head_gets_the_command_to_run(boot: Callable[[], Head], current: Path) -> None:
    head = boot()

    output = dpkg(head, current).stderr.splitlines()

    assert (state(head)[0], active(head), enabled(head)) == ("ii", ["inactive"] * 2, ["disabled"] * 2)
    (todo,) = (line for line in output if line.startswith(NAME))
    head.run("sh", "-c", todo.partition("To configure and start it: ")[2])
    assert (answering(head), enabled(head)) == (__version__, ["enabled"] * 2)


@pytest.mark.rare
def test_an_image_works_at_its_first_boot(bare: Heads, boot: Callable[[], Head], current: Path) -> None:
    """The SSH host key, which signs the tokens, is made during this boot."""
    head = boot()
    platform(head)
    head.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", 0o755)
    image = "mount -t tmpfs none /run && mount -t tmpfs -o ro none /dev/shm"  # There is no systemd.
    install = f"{image} && exec env DEBIAN_FRONTEND=noninteractive dpkg -i {put(head, current)}"
    head.run("unshare", "--mount", "--fork", "--pid", "sh", "-c", install)
    assert (state(head)[0], active(head), enabled(head)) == ("ii", ["inactive"] * 2, ["enabled"] * 2)
    key = "/etc/ssh/ssh_host_ed25519_key"
    # The key is made late, or as soon as the agent has started without waiting for it.
    late = f"timeout 3 sh -c 'until systemctl -q is-active {UNIT}; do sleep 0.1; done'"
    head.write("/usr/local/sbin/make-key", f"#!/bin/sh\n{late}\nexec ssh-keygen -qN '' -t ed25519 -f {key}\n", 0o755)
    units = {
        "sshd-keygen@.service": "[Service]\nType=oneshot\nExecStart=/usr/local/sbin/make-key\n",
        "sshd-keygen.target": "[Unit]\nWants=sshd-keygen@ed25519.service\n",
        "multi-user.target.d/key.conf": "[Unit]\nWants=sshd-keygen.target\n",
    }
    for name, text in units.items():
        head.write(f"/etc/systemd/system/{name}", text)
    head.run("rm", key, f"{key}.pub")

    bare.power_off(head)
    bare.power_on(head)

    wait_for(lambda: active(head) == ["active"] * 2, "both units")
    assert answering(head) == __version__
    assert head.run("cw-headctl", "token", "--lifespan", "5min", "--permissions", "HeadsRead").stdout
