"""Says which other files lose their protection when a directory is opened for the sake of one file."""

import asyncio
from collections.abc import Container, Sequence
from contextlib import suppress

from agent.base.errors import Unavailable
from agent.base.text.advice import Command, Message, Text
from agent.base.text.formatting import join_some
from agent.files.file_entries import Denial, DenialKind, Obstacle
from agent.files.paths import escape_non_utf8
from agent.files.references.graph import Graph
from agent.files.references.match.store_index import parent_of
from agent.files.references.service import References
from agent.files.references.store_owner import StoreOwner

LATER_FILES = "While it is writable, a cleanup may also remove any file that is put there later, such as a new image"


async def list_exposed(references: References, graph: Graph, directory: str, named: Container[str]) -> list[str]:
    """Return the other files of a directory that no reference and no pattern keeps."""
    files = graph.index.files.get(directory, ())
    others = await asyncio.to_thread(lambda: [one for one in files if one not in named and not graph.marks.find(one)])
    protected = await references.match_keep(others, graph)
    return await asyncio.to_thread(lambda: sorted(escape_non_utf8(path) for path in others if path not in protected))


def warn_of_exposed(denial: Denial, remedy: Text, exposed: Sequence[str] | None, owner: StoreOwner) -> Text:
    """Return the remedy for a closed directory, with its cost before its command. None: the files are not known."""
    if owner is not StoreOwner.AGENT:  # No cleanup takes the site's files, whatever the mode of their directory.
        return remedy if denial.undo is None else add_undo(remedy, denial.undo)
    warning = LATER_FILES
    if exposed is None or exposed:
        others = _name_others(exposed)
        warning = (
            f"Once it is writable, the next cleanup may also remove {others}, and a later one any file that is put "
            "there. First add needed ones to [files] keep"
        )
    if denial.undo is None:
        return Message(t"{remedy}. {warning}")
    return add_undo(Message(t"{denial.text}. {warning}. Run: {Message.of(remedy).commands[0]}"), denial.undo)


def add_undo(advice: Text, undo: Command) -> Message:
    """Continue advice that ends with the command which opens a directory."""
    return Message(t"{advice}. When you are done, close it again: {undo}")


def _name_others(exposed: Sequence[str] | None) -> str:
    if exposed is None:
        return "the other files there"
    return f"{len(exposed)} other {'file' if len(exposed) == 1 else 'files'} there ({join_some(exposed)})"


async def explain_obstacle(references: References, filename: str, obstacle: Obstacle) -> Text:
    """Return why a file was not moved. For a closed directory, this searches the store."""
    if obstacle.denial is None or obstacle.denial.kind is not DenialKind.DIRECTORY:
        return obstacle.text
    exposed = None
    owner = StoreOwner.AGENT
    with suppress(Unavailable):
        search = await references.search()
        owner = search.store_owner
        exposed = await list_exposed(references, search.graph, parent_of(filename), [filename])
    return warn_of_exposed(obstacle.denial, obstacle.text, exposed, owner)
