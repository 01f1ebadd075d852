"""The scripts of the package for RHEL, run on the files of Debian's package."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.booted.installing import NAME, SOCKET_UNIT, active, answering, enabled, platform, put
from tests.support.heads import Head
from tests.support.heads.head import SOCKET, UNIT
from tests.support.heads.layers import CHECKOUT

pytestmark = pytest.mark.release

SPEC = CHECKOUT / f"packaging/rpm/{NAME}.spec"
INSTALLED, REMOVED = "1", "0"
"""The argument of the scripts: the number of installed versions afterwards."""


def scriptlet(name: str) -> str:
    """Return a script of the spec file, with its macros replaced."""
    found = re.search(
        rf"^%{name}\n(.*?)^%(?:preun|postun|posttrans|files)$", SPEC.read_text(), re.MULTILINE | re.DOTALL
    )
    assert found is not None
    text = found[1]
    for macro, value in [*re.findall(r"^%global (\w+) (.*)$", SPEC.read_text(), re.MULTILINE), ("name", NAME)]:
        text = text.replace(f"%{{{macro}}}", value)
    return text


def unpacked(head: Head, package: Path) -> None:
    """Unpack the package, without its scripts."""
    platform(head, "[log]\nlevel = info\n")  # dpkg does not replace it yet.
    head.run("dpkg", "--unpack", put(head, package))


def test_the_package_follows_presets_and_leaves_nothing(boot: Callable[[], Head], current: Path) -> None:
    head = boot()
    unpacked(head, current)
    head.write("/etc/systemd/system-preset/10-site.preset", f"enable {NAME}.*\n")
    image = ("unshare", "--mount", "sh", "-c", f"mount -t tmpfs none /run && exec sh -s {INSTALLED}")

    head.run(*image, stdin=scriptlet("post"))

    assert (active(head), enabled(head)) == (["inactive"] * 2, ["enabled"] * 2)
    head.run(*image[:-1], image[-1].replace(INSTALLED, REMOVED), stdin=scriptlet("preun"))
    assert enabled(head) == ["disabled"] * 2

    head.run("sh", "-s", INSTALLED, stdin=scriptlet("post"))
    head.systemctl("enable", "--now", SOCKET_UNIT, UNIT)
    assert answering(head)

    head.run("sh", "-s", REMOVED, stdin=scriptlet("preun"))
    head.run("sh", "-c", f"rm /usr/lib/systemd/system/{NAME}*")
    head.run("sh", "-s", REMOVED, stdin=scriptlet("postun"))

    assert not head.path(SOCKET).exists()
    assert head.systemctl("list-units", "--all", "--no-legend", f"{NAME}*") == ""
    assert head.run("find", "/etc/systemd", "/etc/polkit-1", "-name", f"*{NAME}*").stdout == ""
