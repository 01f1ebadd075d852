"""Finds the kickstart files that a menu names. They can have any name, such as that of their node. Pure."""

from __future__ import annotations

import re

from agent.files.references.budget import checkpoint
from agent.files.references.words.scanner import scan_line

_OPTION = re.compile(r"""ks=(?<![\w-]ks=)["']?([^\s"']{1,4096})""")
"""Also in `inst.ks=`, but not in `disks=`."""


def find_kickstarts(text: str) -> frozenset[str]:
    """Return the last part of each path after `ks=`, with `*` for a variable, and a final slash for a directory.

    >>> sorted(find_kickstarts("inst.ks=http://head/autoinst/n1 disks=sda ks=${base}/ks/${hostname} ks=${url}"))
    ['ks/', 'n1']
    """
    names = set[str]()
    for value in set(_OPTION.findall(text)):
        checkpoint()
        words, _ = scan_line(value)
        for word in [word for word in words if "/" in word.text] or words[:1]:
            name = word.path.rpartition("/")[2]
            if name.strip("*"):
                names.add(f"{name}/" if word.ends_as_directory else name)
    return frozenset(names)
