"""The warning about heads that a search for references could not ask."""

from __future__ import annotations

from collections.abc import Sequence

from agent.base.advice import Message, head
from agent.files.wire import UnaskedHead


def format_unasked(heads: Sequence[UnaskedHead]) -> list[Message]:
    """Warn of the heads whose text files may name more."""
    return [Message("Warning: the text files of {} were not read: {}.", head(one.uid), one.reason) for one in heads]
