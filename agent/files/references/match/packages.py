"""Recognizes the files of a mirror by their names, so that a search need not open each. Pure."""

import re

from agent.files.references.match.store_index import name_of

_COMPRESSED = (".gz", ".xz", ".zst", ".bz2")
_ENDINGS = (".rpm", ".drpm", ".deb", ".udeb", ".ddeb", ".apk", ".whl", ".conda", *_COMPRESSED)
_SPACK_PACKAGE = re.compile(r"build_cache/|[a-z0-9]{32}\.spack\Z")
_VERSION = re.compile(r"[-_]\d")
_INDEX = re.compile(
    r"(?:repodata(?:_from_packages)?|channeldata|run_exports|patch_instructions|build_cache/index)\.json\Z"
    r"|\.spec\.(?:yaml|json|manifest\.json)(?:\.sig)?\Z|/blobs/sha256/"
)


def is_package(path: str) -> bool:
    """Return whether a file is named like a package or a compressed file."""
    return path.endswith(_ENDINGS) or (path.endswith(".spack") and _SPACK_PACKAGE.search(path) is not None)


def may_be_script(package: str) -> bool:
    """Return whether the name of a package lacks a version, like that of a script `setup.conda`."""
    return not package.endswith(_COMPRESSED) and not _VERSION.search(name_of(package))


def is_package_index(path: str) -> bool:
    """Return whether a file is an index of conda or Spack. Those are large, and name only their own packages."""
    return _INDEX.search(path) is not None
