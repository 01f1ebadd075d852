"""Finds the SELinux labels that keep a web server from a boot set, and the commands that correct them."""

import os
import re
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from agent.base.host import selinux
from agent.base.text.advice import Command, command


class WrongLabel(NamedTuple):
    """A file, a link or a directory with one of `selinux.WRONG_TYPES`."""

    path: Path
    type: str
    tree: Path
    """The resolved path of the store or the boot directory, whichever has it."""

    @property
    def needs_rule(self) -> bool:
        """Whether the tree seems to have no rule. A wrong label below it is no evidence of that."""
        return self.path == self.tree


def find_wrong_labels(tree: Path, paths: Iterable[Path]) -> list[WrongLabel]:
    """Return the first wrong label on the way from `tree` to each path. Blocks.

    The directories above `tree` do not count: /srv has the type var_t, and a web server may pass through it.
    """
    places = {place for path in paths for place in (path, *path.parents) if place.is_relative_to(tree)}
    found: list[WrongLabel] = []
    for place in sorted(places):
        if found and place.is_relative_to(found[-1].path):
            continue
        if (file_type := selinux.read_type(place)) in selinux.WRONG_TYPES:
            found.append(WrongLabel(place, file_type, tree))
    return found


def relabel_command(labels: Collection[WrongLabel]) -> Command:
    """Return the line that corrects the labels. It first adds a rule for each tree that needs one.

    On RHEL 9 and 10, `semanage fcontext -a` replaces a rule that exists. Earlier versions fail instead.
    """
    trees = {label.tree for label in labels if label.needs_rule}
    paths = {label.path for label in labels if label.tree not in trees}
    line = command("restorecon", "-R", *sorted(trees | paths), root=True)
    for tree in sorted(trees, reverse=True):
        add_rule = command("semanage", "fcontext", "-a", "-t", "httpd_sys_content_t", _tree_pattern(tree))
        line = add_rule.then(line, ";")
    return line


def _tree_pattern(tree: Path) -> str:
    """Return the regular expression for a directory and its content. A rule can have only ASCII, and no space."""
    escaped = re.sub(rb"[^\w/.-]", lambda found: rb"\x%02x" % ord(found[0]), os.fsencode(tree))
    return escaped.decode().replace(".", r"\.") + "(/.*)?"
