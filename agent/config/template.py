"""The text of etc/head-agent.ini, which `make etc` writes."""

import textwrap
from collections.abc import Iterator
from typing import Any

from agent.config.sections import REPEATED, SECTIONS, keys
from agent.config.values import ValueType

WIDTH = 80


def template() -> Iterator[str]:
    """Yield the lines of the shipped configuration file: every key, commented out, with its default."""
    yield "# The configuration of the ClusterWare head agent."
    yield "# Every key has its default; remove the # to change it."
    yield "# After a change, run `cw-headctl setup`."
    for name, section in (SECTIONS | REPEATED).items():
        yield ""
        yield f"#[{name} NAME]" if name in REPEATED else f"[{name}]"
        yield from _comment(section.__doc__ or "")
        for spec in keys(name).values():
            kind: ValueType[Any] = spec.metadata["kind"]
            yield ""
            yield from _comment(spec.metadata["meaning"])
            yield from _comment(f"Allowed: {kind.allowed}.")
            if spec.metadata["restart"]:
                yield "# A change needs a restart of the agent."
            yield f"#{spec.name} = {kind.format(spec.default)}".rstrip()


def _comment(text: str) -> list[str]:
    return textwrap.wrap(text, WIDTH, initial_indent="# ", subsequent_indent="# ", break_on_hyphens=False)
