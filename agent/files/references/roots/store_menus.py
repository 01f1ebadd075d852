"""The menus that are in the store, because it is a TFTP root or a link there leads into it. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from agent.files.references.match.layout import Layout
from agent.files.references.match.menus import is_menu, is_menu_directory
from agent.files.references.match.store_index import StoreIndex, iter_parents
from agent.files.references.roots.host_files import StoreLink


def find_menus(index: StoreIndex, layout: Layout, links: Iterable[StoreLink]) -> dict[str, str]:
    """Return the menus, each with the name of the first link that leads to it."""
    menus: dict[str, str] = {}
    # Each node may have a link of its own to one tree.
    for link in {link._replace(name=""): link for link in sorted(links, reverse=True)}.values():
        for target in _follow(index, link):
            for path in _iter_menus(index, layout, link, target):
                menus.setdefault(path, link.name)
    return dict(sorted(menus.items()))


def select_closed(index: StoreIndex, layout: Layout, links: Sequence[StoreLink], denied: Iterable[str]) -> list[str]:
    """Return those of the directories that the agent may not read which hide menus."""
    served = {target for link in links for target in _follow(index, link)}
    named = (target for link in links if link.is_menu or link.leads_to_menus for target in _follow(index, link))
    on_the_way = {path for target in named for path in (target, *iter_parents(target))}

    def is_served_menu_directory(path: str) -> bool:
        return is_menu_directory(path) and not served.isdisjoint(iter_parents(path)) and not layout.is_in_rootfs(path)

    return sorted(path for path in denied if path in on_the_way or is_served_menu_directory(path))


def _follow(index: StoreIndex, link: StoreLink) -> list[str]:
    return index.follow_links(link.path) if link.path else [""]


def _iter_menus(index: StoreIndex, layout: Layout, link: StoreLink, target: str) -> Iterator[str]:
    if link.is_menu and index.is_file(target):
        yield target
    for directory in index.walk(target):
        if not layout.is_in_rootfs(f"{directory}/"):
            paths = index.list_paths(directory)
            yield from filter(index.is_file, paths if link.has_only_menus else filter(is_menu, paths))
