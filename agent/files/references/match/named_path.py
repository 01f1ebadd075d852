"""Decides which file a field `filename` or a URL names, for the checks that run without a scan. Pure."""

from collections.abc import Container

from agent.files.objects.filename_fields import list_suffixes
from agent.files.references.match.paths import PathRule
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.words.word import Word
from agent.records.file_references import normalize_path


def match_path(path: str, existing: Container[str], store_name: str) -> str | None:
    """Return what an absolute path on this head names in the store. `existing` has those of its suffixes that exist.

    A guess keeps a file, but does not show that the named one is there.
    """
    # An index for each path, so that the result does not depend on what else the caller has looked for.
    found = [suffix for suffix in list_suffixes(path) if suffix in existing]
    if not found:
        return None
    rule = PathRule(StoreIndex(found, {}), store_name, frozenset())
    for match in rule.look_up(Word(path, may_be_certain=True, host="")).matches:
        for named in filter(found.__contains__, match.paths):
            # The rule takes the store's name for the store, but a directory in the store may have that name too.
            if match.is_certain or store_name in named.split("/")[:-1]:
                return named
    return None


def match_filename(filename: str, existing: Container[str], store_name: str) -> str | None:
    """Return the path that a field `filename` names. `existing` has those of its `possible_paths` that exist."""
    plain = normalize_path(filename)
    if plain.startswith("/"):
        return match_path(plain, existing, store_name)
    return next((path for path in (filename, plain) if path in existing), None)
