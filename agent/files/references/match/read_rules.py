"""Decides whether a file that an edge leads to is read in full, for its network locations only, or not at all.

The edge keeps the file in each case. These rules only decide which further files it can keep.

The examples use the store that `layout` describes. `certain(path)`, `explicit(path)` and `guess(path)` are the matches
of the file's exact path, of a URL on a head that ends with its name, and of its bare name.
"""

from collections.abc import Collection
from typing import NamedTuple

from agent.files.references.match.edge import Match
from agent.files.references.match.layout import MAX_SMALL_TREE, Layout, Zone
from agent.files.references.match.packages import is_package, is_package_index, may_be_script
from agent.files.references.match.software import is_never_run
from agent.files.references.match.store_index import parent_of

MAX_NAMESAKES = 20
"""If a bare name, such as `__init__.py`, matches more files of software than this, none of them is read in full."""
SHELL_SCRIPTS = (".sh", ".bash")
BOOT_FILE_ENDINGS = (".ks", ".pxe", ".ipxe", ".cfg", ".seed", ".preseed", ".ign", ".menu", "kickstart")


class Selection(NamedTuple):
    """The files to read in full, and those to search for network locations."""

    in_full: list[str]
    for_locations: list[str]


def is_boot_file(path: str) -> bool:
    """Return whether installers or boot loaders read a file of this name.

    >>> [is_boot_file(path) for path in ("node.ks", "pxelinux.cfg/default", "n1/user-data", "post.sh")]
    [True, True, True, False]
    """
    if path.endswith(BOOT_FILE_ENDINGS):
        return True
    if "-data" not in path and "pxelinux.cfg/" not in path:  # Nearly all files of a large store end here.
        return False
    directory, _, name = f"/{path}".rpartition("/")
    return name in ("user-data", "vendor-data") or directory.endswith("/pxelinux.cfg")


def may_read(layout: Layout, path: str, match: Match) -> bool:
    """Return whether a file is read in full because `match` names it, or a directory above it.

    >>> def reads(path, match):
    ...     return may_read(layout, path, match(path))

    The first rule that applies decides. A package is not read, unless it is named explicitly and may be a script:

    >>> reads("zlib-1.3.conda", certain), reads("setup.conda", explicit)
    (False, True)

    Nor is a file that `[files] unsearched` itself names, here `huge.ks`. Other boot files are read in every zone:

    >>> reads("mirror/huge.ks", certain), reads("mirror/node.ks", guess)
    (False, True)

    In an unsearched directory, any other file needs a certain edge:

    >>> reads("mirror/post.sh", explicit), reads("mirror/post.sh", certain)
    (False, True)

    A system or a program has thousands of texts, which name nearly anything. They need an explicit edge:

    >>> reads("node/usr/bin/post.sh", guess), reads("node/usr/bin/post.sh", explicit)
    (False, True)

    A program's shell scripts do not. They are few, and may be the site's:

    >>> reads("node/opt/conda/post.py", guess), reads("node/opt/conda/post.sh", guess)
    (False, True)

    For all other files a guess is enough, except for the index of a package repository:

    >>> reads("ks/post.py", guess), reads("conda/repodata.json", guess)
    (True, False)
    """
    is_named = match.is_explicit and path in match.paths
    if is_package(path) and not (is_named and may_be_script(path)):
        return False
    if layout.unsearched.names_file(path):
        return False
    zone = layout.zone_of(parent_of(path))
    if is_boot_file(path):
        return True
    if zone is Zone.UNSEARCHED:
        return match.is_certain and path in match.paths
    if zone is Zone.SYSTEM or (zone is Zone.SOFTWARE and not path.endswith(SHELL_SCRIPTS)):
        return match.is_explicit
    return is_named or not is_package_index(path)


def may_read_locations(layout: Layout, path: str) -> bool:
    """Return whether a file may be searched for network locations. Packages and unsearched files may not.

    >>> [may_read_locations(layout, path) for path in ("node/etc/fstab", "node/etc/old.gz", "mirror/site.repo")]
    [True, False, False]
    """
    if is_package(path) or layout.unsearched.names_file(path):
        return False
    return layout.zone_of(parent_of(path)) is not Zone.UNSEARCHED


def select_in_software(layout: Layout, refused: Collection[str], match: Match) -> Selection:
    """Of the files that `may_read` has refused for a guess, return those of software that may be the site's.

    >>> def select(*paths):
    ...     return select_in_software(layout, paths, guess(*paths))

    In a source tree, a file that is named is read in full, unless it is a document or a source for a compiler:

    >>> select("node/opt/app/first.py")
    Selection(in_full=['node/opt/app/first.py'], for_locations=[])
    >>> select("node/opt/app/main.c")
    Selection(in_full=[], for_locations=['node/opt/app/main.c'])

    In recognized software only its locations count, because its words would lead to all the other sources:

    >>> select("node/opt/conda/first.py")
    Selection(in_full=[], for_locations=['node/opt/conda/first.py'])

    After a pattern or a very common name, only the locations count in a source tree, and nothing elsewhere:

    >>> common = select(*(f"node/opt/app/{number}/__init__.py" for number in range(21)))
    >>> len(common.in_full), len(common.for_locations)
    (0, 21)
    >>> select(*(f"node/opt/conda/{number}/__init__.py" for number in range(21)))
    Selection(in_full=[], for_locations=[])
    """
    in_source_trees: list[str] = []
    in_recognized: list[str] = []
    for path in refused:
        directory = parent_of(path)
        if layout.zone_of(directory) is Zone.SOFTWARE and may_read_locations(layout, path):
            group = in_source_trees if layout.is_source_tree(directory) else in_recognized
            group.append(path)
    in_full: list[str] = []
    if match.is_by_name and len(in_source_trees) <= MAX_NAMESAKES:
        in_full = [path for path in in_source_trees if not is_never_run(path)]
    for_locations: list[str] = []
    if len(in_source_trees) <= MAX_SMALL_TREE:
        for_locations += [path for path in in_source_trees if path not in in_full]
    if match.is_by_name and len(in_recognized) <= MAX_NAMESAKES:
        for_locations += in_recognized
    return Selection(in_full, [path for path in for_locations if not is_package_index(path)])


def is_software_link(layout: Layout, link: str, target: str) -> bool:
    """Return whether an installer has probably made a link. Its target is then searched only for network locations.

    That is a link into software, or to a neighbor in a mixed prefix:

    >>> is_software_link(layout, "node/usr/bin/conda", "node/opt/conda/bin/conda")
    True
    >>> is_software_link(layout, "node/usr/local/bin/pydoc3", "node/usr/local/bin/pydoc3.12")
    True

    A shell script or a boot file may be the site's anywhere:

    >>> is_software_link(layout, "node/etc/profile.d/site.sh", "node/opt/conda/site.sh")
    False
    """
    if target.endswith(SHELL_SCRIPTS) or is_boot_file(target):
        return False
    if layout.zone_of(parent_of(target)) is Zone.SOFTWARE:
        return True
    return layout.is_in_mixed_prefix(link) and parent_of(link) == parent_of(target)
