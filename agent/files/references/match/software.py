"""Finds the software that a site has installed into a root file system, among the site's own scripts. Pure."""

import re
from collections.abc import Iterator

from agent.files.references.match.packages import is_package
from agent.files.references.match.store_index import StoreIndex, join, name_of, parent_of

MAX_SITE_SOURCES = 100
"""A directory tree with more source files is installed software."""
_HEADERS = (".h", ".hh", ".hpp", ".hxx", ".cuh")
_COMPILED = (*_HEADERS, ".c", ".cc", ".cpp", ".cu", ".f", ".f90", ".F90", ".go", ".rs", ".java", ".cmake", ".m4")
_DOCUMENTS = (".html", ".pod", ".rst", ".tex", ".sty", ".msg")
_SOURCES = {
    *_COMPILED,
    *(".py", ".pyi", ".pl", ".pm", ".rb", ".tcl", ".js", ".ts", ".php", ".jl", ".R", ".m", ".el", ".vim", ".eb"),
    *_DOCUMENTS,
}
_INERT = {*_COMPILED, *_DOCUMENTS, ".info", ".pyc", ".so", ".a", ".o", ".mo"}
_LIBRARY_PARENTS = ("lib", "lib64", "libexec", "share", "src")
"""Each subdirectory of these belongs to one program."""
_SHARED = (*_LIBRARY_PARENTS, "bin", "sbin", "etc", "opt", "usr", "local", "home", "root", "srv", "var")
"""Programs and the site share these directories."""
_KNOWN_DIRECTORY = re.compile(
    r"/(?:share/(?:doc|man|info|locale|terminfo|zoneinfo|aclocal|vim|emacs|gdb)"
    r"|(?:lib|lib64|libexec|share)/(?:cmake|pkgconfig|gcc|clang|icu|i?tcl|tk|tdbc[a-z]*)[-\d.]*"
    r"|\w+(?:-\w+)?-linux-gnu|ssl/misc|conda-meta|condabin|etc/conda)\Z"
)
"""Manuals, data and the parts of toolchains, which have too few sources to be counted."""
_TOOLCHAIN = re.compile(r"(?:python|pypy|perl|ruby|node|julia|java|go|rustc|gcc|clang|nvcc|cmake|tclsh|R)[-\d.]*")


def find_software(index: StoreIndex, rootfs: str) -> Iterator[str]:
    """Yield the directories of a rootfs that hold only installed software. They may be nested."""
    total: dict[str, int] = {}
    unclaimed: dict[str, int] = {}
    # From the bottom up, so that a library in `opt/site/vendor` does not turn `opt/site` into software.
    for directory in reversed(list(index.walk(rootfs))):
        children = index.subdirectories[directory]
        own = sum(map(is_source, index.files.get(directory, ())))
        total[directory] = own + sum(total[child] for child in children)
        if directory == rootfs or name_of(directory) in _SHARED:
            continue
        if _is_one_program(index, directory):
            count = total[directory]
        else:
            count = own + sum(unclaimed.get(child, 0) for child in children)
        if count > MAX_SITE_SOURCES or _has_known_layout(index, directory):
            yield directory
        else:
            unclaimed[directory] = count


def is_recognized(index: StoreIndex, directory: str) -> bool:
    """Return whether more than the number of its sources shows that a directory of `find_software` is software."""
    return _is_one_program(index, directory) or _has_known_layout(index, directory)


def is_source(path: str) -> bool:
    """Return whether a file counts towards `MAX_SITE_SOURCES`."""
    return _extension_of(path) in _SOURCES


def is_never_run(path: str) -> bool:
    """Return whether a file is a document, or a source for a compiler."""
    return path.endswith((*_COMPILED, *_DOCUMENTS, ".txt", ".md"))


def is_inert(path: str) -> bool:
    """Return whether a file of recognized software is a manual, a source for a compiler, or compiled."""
    return _extension_of(path) in _INERT or "/share/man/" in path


def is_package_or_code(path: str) -> bool:
    """Return whether a file is named like a package, a source or a compiled file, and so is hardly a disk image."""
    return is_package(path) or is_source(path) or is_inert(path)


def has_toolchain(index: StoreIndex, prefix: str) -> bool:
    """Return whether an interpreter or a compiler is installed with this prefix. A link to one does not count."""
    return any(_TOOLCHAIN.fullmatch(name_of(path)) for path in index.files.get(join(prefix, "bin"), ()))


def _extension_of(path: str) -> str:
    return path[path.rfind(".") :]


def _is_one_program(index: StoreIndex, directory: str) -> bool:
    return name_of(parent_of(directory)) in _LIBRARY_PARENTS or has_toolchain(index, directory)


def _has_known_layout(index: StoreIndex, directory: str) -> bool:
    """Return whether a directory has C headers, manuals and the like, or a conda environment."""
    if name_of(directory) == "include":
        return any(path.endswith(_HEADERS) for below in index.walk(directory) for path in index.files.get(below, ()))
    return bool(_KNOWN_DIRECTORY.search(directory)) or join(directory, "conda-meta") in index.subdirectories
