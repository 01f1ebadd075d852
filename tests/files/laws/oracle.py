"""The files that the first law keeps. It parses nothing: it has the words from which the texts were made.

This is a lower bound. Patterns, directories and other guesses may keep more.
"""

from posixpath import basename, dirname, join, normpath

from tests.files.laws.sites import ETC, FIELDS, NETWORK_PREFIXES, ROOT


def find_needed(site):
    """Return the files to which a chain of words leads from a field."""
    reached = list(FIELDS)
    if ROOT in site.large_trees:
        reached += _find_needed_by_root(site)
    for place in reached:
        for word in site.words_in(place):
            reached.extend(_find_meant(site, word).difference(reached))
    return set(reached).difference(FIELDS)


def _find_needed_by_root(site):
    """Return the targets of a booted root's links, and the files at the network locations in its `etc`."""
    needed = {target for link, target in site.links if link.startswith(f"{ROOT}/")}
    for word in site.words:
        if word.place.startswith(f"{ETC}/") and word.prefix in NETWORK_PREFIXES:
            needed |= _find_meant(site, word)
    return needed


def _find_meant(site, word):
    files = {path: file for file in site.files for path in site.paths_of(file)}
    exact = {word.path}
    if not word.prefix:
        exact.add(normpath(join(dirname(word.place), word.path)))
    by_path = {file for path, file in files.items() if path in exact}
    by_ending = {file for path, file in files.items() if path.endswith(f"/{word.path}")}
    by_name = {file for path, file in files.items() if basename(path) == basename(word.path)}
    return by_path or by_ending or by_name
