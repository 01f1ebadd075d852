"""Names a head whose agent is too old to show its journal or its configuration to another head."""

from collections.abc import Iterator
from contextlib import contextmanager

from agent.base.text.advice import Message
from agent.ctl.client.head_lookup import Roster
from agent.ctl.display.errors import CliError

TOO_OLD = "too-old"
_OLD_VERSION = "0.17.0"
_REFUSALS = ("local-only", "unknown-parameter")
"""The codes with which that version answers. The roster does not have the version of a witness."""


@contextmanager
def explain_old_head(roster: Roster, uid: str, doing: str) -> Iterator[None]:
    """Raise CliError for such a head. If its version is known, it is not asked, because it would log a warning."""
    too_old = CliError(Message(t"cannot {doing}: its agent is too old. Upgrade it, or look on that head"), code=TOO_OLD)
    if roster.members.get(uid, {}).get("version") == _OLD_VERSION:
        raise too_old
    try:
        yield
    except CliError as err:
        if err.code in _REFUSALS:
            raise too_old from None
        raise
