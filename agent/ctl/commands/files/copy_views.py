"""The output of files verify and files sync."""

from collections import Counter
from collections.abc import Iterator, Sequence

from agent.base.text.advice import Message, Text, ctl, head
from agent.base.text.formatting import format_bytes
from agent.copies.wire import CopyAction, CopyState, Outcome
from agent.ctl.commands.files.results import Copies, SyncPlan, is_usable
from agent.ctl.display.blocks import Block, Prose, Table
from agent.ctl.display.formats import format_count

_STATE_WORDS: dict[str, str] = {CopyState.UNCHECKED: "without a recorded checksum", CopyState.UNKNOWN: "not checked"}


def verified(copies: Copies) -> Iterator[Block]:
    """Render the faulty copies, and count all."""
    yield _table(copies.faulty)
    yield _summarize(copies.files)
    if copies.transferable:
        yield Message(t"To fetch and repair them: {ctl('files', 'sync')}")
        yield "That needs a good copy on some head. Without one, upload the file again."


def sync_plan(plan: SyncPlan) -> Iterator[Block]:
    """Render the faulty copies, and how many would be fetched and replaced."""
    yield _table(plan.copies.faulty)
    if missing := len(plan.filenames) - len(plan.repairs):
        yield f"{format_count(missing, 'file')} would be fetched from other heads."
    if plan.repairs:
        yield Message(
            t"{format_count(len(plan.repairs), 'file')} would be replaced from other heads. Each copy that differs "
            t"goes to the trash of {plan.head_name}. To keep a file that was changed on purpose, add --no-repair."
        )


def synced(copies: Copies) -> Iterator[Block]:
    """Render the copies that have arrived, and then those that are still faulty."""
    arrived = [file for file in copies.files if file.action and is_usable(file)]
    yield _table([*arrived, *copies.faulty])
    yield _summarize(copies.files)
    if any(file.action is CopyAction.REPAIRED for file in copies.files):
        yield Message(t"The copies that differed are in the trash. To list it: {ctl('files', 'trash')}")


def _table(files: Sequence[Outcome]) -> Table:
    return Table(("file", "size", "state", Prose("detail")), [_row(file) for file in files])


def _row(file: Outcome) -> tuple[object, ...]:
    size = None if file.size is None else format_bytes(file.size)
    if is_usable(file):
        return file.filename, size, file.action, _describe_origin(file)
    return file.filename, size, file.state, file.explanation or None


def _describe_origin(file: Outcome) -> Text | None:
    if file.action is CopyAction.RESTORED:
        return "from the trash"
    if file.source:
        return Message(t"from {head(file.source, 'head ')}")
    return None


def _summarize(files: Sequence[Outcome]) -> str:
    if not files:
        return "No object refers to a file."
    # The known states come first, in their own order.
    counts = Counter[str](dict.fromkeys(CopyState, 0))
    for file in files:
        if file.state is CopyState.UNCHECKED and file.reason:
            counts["outside the store"] += 1
        else:
            counts[file.state] += 1
    amounts = [f"{count} {_STATE_WORDS.get(state, state)}" for state, count in counts.items() if count]
    return f"{format_count(len(files), 'file')}: {', '.join(amounts)}."
