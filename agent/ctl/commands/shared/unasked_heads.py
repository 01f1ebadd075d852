"""What the lists of unused files and images say while other heads do not answer."""

from collections.abc import Sequence

from agent.base.text.advice import Message, ctl, head
from agent.files.wire import UnaskedHead

NO_REMOVAL_WITHOUT_QUORUM = Message(t"Nothing can be removed while the database has no quorum. See: {ctl('status')}")


def format_unasked(heads: Sequence[UnaskedHead]) -> list[Message]:
    """Warn of the heads whose text files may name more."""
    return [Message(t"Warning: the text files of {head(one.uid)} were not read: {one.reason}.") for one in heads]
