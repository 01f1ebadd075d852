"""Says which other files lose their protection when a directory is opened for the sake of one file."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Sequence
from contextlib import suppress

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Text
from agent.base.text.formatting import join_some
from agent.files.file_entries import Denial, DenialKind, Obstacle
from agent.files.paths import escape_non_utf8
from agent.files.references.graph import Graph
from agent.files.references.match.store_index import parent_of
from agent.files.references.service import References


async def list_exposed(references: References, graph: Graph, directory: str, named: Container[str]) -> list[str]:
    """Return the other files of a directory that no reference and no pattern keeps."""
    files = graph.index.files.get(directory, ())
    others = await asyncio.to_thread(lambda: [one for one in files if one not in named and not graph.marks.find(one)])
    protected = await references.match_keep(others, graph)
    return await asyncio.to_thread(lambda: sorted(escape_non_utf8(path) for path in others if path not in protected))


def warn_of_exposed(denial: Denial, remedy: Text, exposed: Sequence[str] | None) -> Text:
    """Return the remedy for a closed directory, with its cost before its command. None: the files are not known."""
    if exposed is None:
        others = "the other files there"
    elif exposed:
        others = f"{len(exposed)} other {'file' if len(exposed) == 1 else 'files'} there ({join_some(exposed)})"
    else:
        return remedy
    warning = f"Once it is writable, the next cleanup may also remove {others}. First add needed ones to [files] keep"
    if commands := Message.of(remedy).commands:
        return Message("{}. {}. Run: {}", denial.text, warning, commands[0])
    return Message("{}. {}", remedy, warning)


async def explain_obstacle(references: References, filename: str, obstacle: Obstacle) -> Text:
    """Return why a file was not moved. For a closed directory, this searches the store."""
    if obstacle.denial is None or obstacle.denial.kind is not DenialKind.DIRECTORY:
        return obstacle.text
    exposed = None
    with suppress(Unavailable):
        search = await references.search()
        exposed = await list_exposed(references, search.graph, parent_of(filename), [filename])
    return warn_of_exposed(obstacle.denial, obstacle.text, exposed)
