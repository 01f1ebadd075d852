"""PYTHON write_sbom.py WHEELS VERSION: prints what an installation carries, as an SBOM in CycloneDX.

PYTHON is the copy that is installed, and WHEELS the directory of the agent's libraries. The SBOM has no time, serial
number or path, so that the build is reproducible.
"""

import importlib
import json
import platform
import re
import subprocess
import sys
from collections.abc import Iterator
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import NamedTuple

type Component = dict[str, object]

PRIVATE = "-head-agent.so"
"""copy-python gives this to the name of each library that it copies."""


class Library(NamedTuple):
    """A library that a module of Python uses."""

    name: str
    licence: str
    files: str = ""
    """A pattern for the names of its files, without `.so`."""
    module: str = ""
    version_attribute: str = ""
    """Empty if the module does not tell the version."""
    product: str = ""
    """The vendor and the product in its CPE, by which scanners find advisories."""


OPENSSL = Library("openssl", "Apache-2.0", "libssl|libcrypto", "_ssl", "OPENSSL_VERSION", "openssl:openssl")
LIBRARIES = (
    OPENSSL,
    Library("expat", "MIT", "libexpat", "pyexpat", "EXPAT_VERSION", "libexpat_project:libexpat"),
    Library("mpdecimal", "BSD-2-Clause", "libmpdec", "_decimal", "__libmpdec_version__"),
    Library("sqlite", "blessing", "libsqlite3", "_sqlite3", "sqlite_version", "sqlite:sqlite"),
    Library("zlib", "Zlib", "libz", "zlib", "ZLIB_RUNTIME_VERSION", "zlib:zlib"),
    Library("zstd", "BSD-3-Clause", "libzstd", "_zstd", "zstd_version", "facebook:zstandard"),
    Library("bzip2", "bzip2-1.0.6", "libbz2", "_bz2"),
    Library("xz", "0BSD", "liblzma", "_lzma"),
    Library("libffi", "MIT", "libffi", "_ctypes"),
    Library("libuuid", "BSD-3-Clause", "libuuid", "_uuid"),
    # copy-python leaves their modules out, unless those are a part of the interpreter.
    Library("ncurses", "X11", "libncursesw?", "_curses"),
    Library("libedit", "BSD-3-Clause", "libedit|libreadline", "readline"),
)
VENDORED = {"python": {"hacl-star": "MIT", "mimalloc": "MIT"}, "aiohttp": {"llhttp": "MIT"}, "cffi": {"libffi": "MIT"}}
"""The libraries that Python and some wheels always have linked in, with their licences. None tells its version."""


def describe(name: str, version: str, *, purl_type: str = "generic", product: str = "") -> Component:
    """Return a component with all that follows from its name and its version, which may be empty."""
    component: Component = {"type": "library", "name": name}
    if version:
        component |= {"version": version, "purl": f"pkg:{purl_type}/{name}@{version}"}
    if product:
        component["cpe"] = f"cpe:2.3:a:{product}:{version or '*'}:*:*:*:*:*:*:*"
    return component


def describe_library(library: Library, version: str, owner: str) -> Component:
    """Return the component of a library. The doctor finds Python's OpenSSL by its `bom-ref`."""
    return describe(library.name, version, product=library.product) | {
        "bom-ref": f"{owner}/{library.name}",
        "description": f"in {owner}",
        "licenses": [{"expression": library.licence}],
    }


def list_vendored(owner: str) -> Iterator[Component]:
    """Yield the `VENDORED` libraries of Python or of a wheel."""
    for name, licence in VENDORED.get(owner, {}).items():
        yield describe_library(Library(name, licence), "", owner)


def read_needed(binary: Path) -> list[str]:
    """Return the shared libraries that a binary names."""
    dynamic = subprocess.check_output(["readelf", "--dynamic", "--wide", binary], text=True)
    return re.findall(r"\(NEEDED\).*\[(.*)\]", dynamic)


def find_version(library: Library, interpreter: Path) -> str | None:
    """Return the version of a library that its module does not take from the system. Empty if it is not told."""
    try:
        module = importlib.import_module(library.module)
    except ImportError:
        return None
    needed = read_needed(Path(getattr(module, "__file__", interpreter)))
    if any(re.match(rf"({library.files})\.so", name) for name in needed):
        return None
    found = re.search(r"\d+(\.\d+)+", str(getattr(module, library.version_attribute, "")))
    return found[0] if found else ""


def list_runtime() -> Iterator[Component]:
    """Yield Python, and each library that is copied with it or linked into it."""
    python = describe("python", platform.python_version(), product="python:python")
    yield python | {"type": "application", "licenses": [{"expression": "PSF-2.0"}]}
    yield from list_vendored("python")
    copied = {path.name.partition(PRIVATE)[0]: path for path in Path(sys.prefix, sys.platlibdir).glob(f"*{PRIVATE}*")}
    interpreter = copied.pop("libpython{}.{}".format(*sys.version_info), Path(sys.executable))
    for library in LIBRARIES:
        files = [copied.pop(name) for name in list(copied) if re.fullmatch(library.files, name)]
        version = find_version(library, interpreter)
        if files or version is not None:  # Another library may need a copy, although the module has the system's.
            yield describe_library(library, version or "", "python")
    for name in sorted(copied):
        yield describe(name, "") | {"description": "in python", "licenses": [{"license": {"name": "NOASSERTION"}}]}


def read_licence(wheel: Distribution) -> Component:
    """Return the licence of a wheel. Older ones have no SPDX expression."""
    fields = wheel.metadata
    if expression := fields.get("License-Expression"):
        return {"expression": expression}
    classes = [text.split(" :: ")[-1] for text in fields.get_all("Classifier", []) if text.startswith("License ::")]
    return {"license": {"name": ", ".join(classes) or fields["License"]}}


def list_wheels(directory: str) -> Iterator[Component]:
    """Yield each wheel with its libraries. The version of an OpenSSL is in the wheel's own SBOM."""
    wheels = {re.sub(r"[-_.]+", "-", wheel.name).lower(): wheel for wheel in distributions(path=[directory])}
    for name, wheel in sorted(wheels.items()):
        yield describe(name, wheel.version, purl_type="pypi") | {"licenses": [read_licence(wheel)]}
        yield from list_vendored(name)
        for part in json.loads(wheel.read_text("sboms/sbom.json") or "{}").get("components", []):
            if part["name"] == OPENSSL.name:
                yield describe_library(OPENSSL, part["version"], name)


def build_sbom(wheels: str, version: str) -> Component:
    """Return the SBOM of this Python and these wheels."""
    agent = {"type": "application", "name": "clusterware-head-agent", "version": version}
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": agent | {"licenses": [{"expression": "Apache-2.0"}]}},
        "components": [*list_runtime(), *list_wheels(wheels)],
    }


if __name__ == "__main__":
    print(json.dumps(build_sbom(*sys.argv[1:]), indent=1))
