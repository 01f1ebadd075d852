"""The names of heads, for screens and for the journal. Pure functions over the fields of the heads' records."""

import re
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from agent.base.text.forms import normalize_uid

_NAME = re.compile(r"(?!(?i:self|this head|[a-z0-9]{32})$)(?=.{1,32}$)\w[\w.-]*(?: [\w.-]+)*", re.ASCII)
"""A name that cannot pass for an option, a part of a message, or another name."""


def name_heads(heads: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
    """Return a short name for each head, by uid, that `find_candidates` takes for this head and no other.

    It is the description or else a host name, without its domain if possible, or else the beginning of the uid.
    """
    names = {}
    for uid, head in heads.items():
        choices = _list_choices(uid, head)
        usable = (name for name in choices if _NAME.fullmatch(name) and find_candidates(heads, name) == [uid])
        names[uid] = next(usable, uid)
    return names


def _list_choices(uid: str, head: Mapping[str, Any]) -> Iterator[str]:
    """Yield the possible names of a head, the best first."""
    url_host = urlsplit(head.get("url") or "").hostname or ""
    if re.match(r"[\d.:]+$", url_host):
        url_host = ""
    for name in (head.get("description"), url_host, head.get("host_name")):
        if name:
            yield _without_domain(name)
            yield name
    for size in range(8, 31, 4):
        yield uid[:size]


def find_candidates(heads: Mapping[str, Mapping[str, Any]], name: str) -> list[str]:
    """Return the uids of the heads that `name` can mean."""
    name = name.lower()
    return (
        [uid for uid, head in heads.items() if name in _head_names(head)]
        or [uid for uid in heads if uid.startswith(normalize_uid(name))]
        or [uid for uid, head in heads.items() if name == _without_domain(head.get("description") or "").lower()]
        or [uid for uid, head in heads.items() if name in _machine_names(head)]
    )


def _machine_names(head: Mapping[str, Any]) -> set[str]:
    host_name = (head.get("host_name") or "").lower()
    return {host_name, _without_domain(host_name)} - {""}


def _without_domain(name: str) -> str:
    return name.partition(".")[0] if re.fullmatch(r"[^\W\d][\w.-]*", name) else name


def _head_names(head: Mapping[str, Any]) -> set[str]:
    """Return the description and the host name, also without its domain, in lower case."""
    host = urlsplit(head.get("url") or "").hostname or ""
    names = {(head.get("description") or "").lower(), host}
    if not re.match(r"[\d.:]+$", host):
        names.add(host.partition(".")[0])
    return names - {""}
