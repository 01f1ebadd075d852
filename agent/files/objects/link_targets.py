"""The images and repositories that the fields of a boot configuration name. Pure, and light enough for cw-headctl."""

import re
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import unquote

from agent.files.objects.object_urls import iter_object_urls

_KINDS = ("image", "repo")
_LITERAL_KEY = re.compile(r"""[^\s?#"',;$<>{}*]++(?=["']|\Z)""")
"""A key ends at a quote. One with a variable does not match."""


def iter_link_targets(bootconfig: Mapping[str, Any]) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield the fields `image` and `repo`, and such URLs in `cmdline`: each field with a kind, and a uid or name."""
    for kind in _KINDS:
        if key := bootconfig.get(kind):
            yield kind, (kind, str(key))
    cmdline = bootconfig.get("cmdline")
    if not cmdline:
        return
    urls = (url for url in iter_object_urls(str(cmdline)) if url.is_api and url.kind in _KINDS)
    targets = ((url.kind, unquote(literal[0])) for url in urls if (literal := _LITERAL_KEY.match(url.key)))
    yield from (("cmdline", target) for target in dict.fromkeys(targets))
