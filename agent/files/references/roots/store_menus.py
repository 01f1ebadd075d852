"""The menus that are in the store, because it is a TFTP root or a link there leads into it. Pure."""

from collections.abc import Collection, Container, Iterable, Iterator, Sequence

from agent.files.references.match.layout import Layout
from agent.files.references.match.menus import has_only_menus, is_boot_menu, is_menu, is_menu_directory
from agent.files.references.match.store_index import StoreIndex, iter_parents, name_of
from agent.files.references.roots.host_files import StoreLink


def find_menus(
    index: StoreIndex, layout: Layout, links: Sequence[StoreLink], symlinks: Collection[str]
) -> dict[str, str]:
    """Return the menus, each with the name of the first link that leads to it. `symlinks` are those of the store."""
    menus: dict[str, str] = {}
    existing_links = set(symlinks) if links else ()
    searched = set[tuple[object, ...]]()
    for link in sorted(links):
        name = name_of(link.name) if link.leads_to_menus else ""
        for target in _follow(index, link):
            key = (target, name, link.is_menu, link.has_only_menus)
            if key not in searched:  # Each node may have a link of its own to one tree.
                searched.add(key)
                for path in _iter_menus(index, layout, link, target, existing_links):
                    menus.setdefault(path, link.name)
    return dict(sorted(menus.items()))


def select_closed(index: StoreIndex, layout: Layout, links: Sequence[StoreLink], denied: Iterable[str]) -> list[str]:
    """Return those of the directories that the agent may not read which hide menus."""
    served = {target for link in links for target in _follow(index, link)}
    named = (target for link in links if link.is_menu or link.leads_to_menus for target in _follow(index, link))
    on_the_way = {path for target in named for path in (target, *iter_parents(target))}

    def is_served_menu_directory(path: str) -> bool:
        return is_menu_directory(path) and not served.isdisjoint(iter_parents(path)) and not layout.is_in_rootfs(path)

    return [path for path in denied if path in on_the_way or is_served_menu_directory(path)]


def _follow(index: StoreIndex, link: StoreLink) -> list[str]:
    return index.follow_links(link.path) if link.path else [""]


def _iter_menus(
    index: StoreIndex, layout: Layout, link: StoreLink, target: str, symlinks: Container[str]
) -> Iterator[str]:
    if link.is_menu and index.is_file(target):
        yield target
    # A linked tree is more often an image or an overlay, whose `*.conf` are no menus, and may be private.
    is_wanted = is_menu if link.leads_to_menus or not target else is_boot_menu
    for directory in index.walk(target):
        if layout.is_in_rootfs(f"{directory}/"):
            continue
        names = (f"{link.name}/{directory.removeprefix(target).lstrip('/')}", *index.links.get(directory, ()))
        takes_all = link.has_only_menus or any(has_only_menus(name.rstrip("/")) for name in names)
        for path in index.list_paths(directory) if takes_all else filter(is_wanted, index.list_paths(directory)):
            if index.is_file(path) or (path in symlinks and not index.is_directory(path)):
                yield path
