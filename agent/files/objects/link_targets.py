"""The images and repositories that the fields of a boot configuration name. Pure, and light enough for cw-headctl."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import unquote

_KEY = r"[^\s/?#\"',;$<>{}*]+"
_API_PATH = re.compile(rf"/api/v1/(image|repo)/({_KEY})(?![^\s/?#\"',;])")
"""The platform's URL of an object or of its content, by uid or name. A key with a variable does not match."""


def iter_link_targets(bootconfig: Mapping[str, Any]) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield the fields `image` and `repo`, and such URLs in `cmdline`: each field with a kind, and a uid or name."""
    for kind in ("image", "repo"):
        if key := bootconfig.get(kind):
            yield kind, (kind, str(key))
    for kind, key in dict.fromkeys(_API_PATH.findall(str(bootconfig.get("cmdline")))):
        yield "cmdline", (kind, unquote(key))
