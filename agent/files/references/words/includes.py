"""Finds the files that a menu has a node read next. They can have any name, such as that of their node. Pure."""

import re
from collections.abc import Iterator

from agent.files.references.budget import checkpoint
from agent.files.references.words.scanner import scan_line

_VALUE = r"""["']?([^\s"']{1,4096})"""
_KICKSTART = re.compile(r"(?:ks=(?<![\w-]ks=)|;s=|seedfrom=)" + _VALUE)
"""Also `inst.ks=` and the directory of cloud-init, but not `disks=`."""
_INCLUDE = re.compile(r"(?im)^[ \t]*+(?:(?:menu[ \t]++)?include|configfile)[ \t]++" + _VALUE)
_ASSIGNMENT = re.compile(r"(?m)^[ \t]*+set[ \t]++([\w-]++)[ \t=]++" + _VALUE)
_VARIABLE = re.compile(r"\$\{?([\w-]+)\}?")


def find_includes(text: str) -> frozenset[str]:
    r"""Return the last part of each path, with `*` for a variable, and a final slash for a directory.

    >>> sorted(find_includes("inst.ks=http://head/autoinst/n1 disks=sda ks=${base}/ks/${hostname} ks=${url}"))
    ['ks/', 'n1']
    >>> sorted(find_includes("INCLUDE menus/gpu\nset url http://head/n2\nimgargs vmlinuz ks=${url}"))
    ['gpu', 'n2']
    """
    values = {*_KICKSTART.findall(text), *_INCLUDE.findall(text)}
    if variables := {found[1] for found in map(_VARIABLE.fullmatch, values) if found}:
        values.update(value for name, value in _ASSIGNMENT.findall(text) if name in variables)
    return frozenset(name for value in values for name in _iter_names(value))


def _iter_names(value: str) -> Iterator[str]:
    checkpoint()
    words, _ = scan_line(value)
    for word in [word for word in words if "/" in word.text] or words[:1]:
        name = word.path.rpartition("/")[2]
        if name.strip("*"):
            yield f"{name}/" if word.ends_as_directory else name
