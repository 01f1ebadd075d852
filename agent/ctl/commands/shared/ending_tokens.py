"""Tells the operator which tokens end with a head's membership."""

from collections.abc import Iterator, Mapping

from agent.base.text.advice import Message, moment, new_token_command
from agent.ctl.display.blocks import Labelled, Line
from agent.ctl.display.formats import format_count
from agent.tokens.wire import TokenRecord

_MAX_SHOWN = 20


def describe_tokens(tokens: Mapping[str, TokenRecord], *, have_ended: bool = False) -> Iterator[Line]:
    """Name the tokens, by id. Those that would last longest come first: they are in the configuration of a client."""
    if not tokens:
        return
    yield f"This {'has ended' if have_ended else 'ends'} {format_count(len(tokens), 'valid token')}:"
    for token_id, token in sorted(tokens.items(), key=lambda item: item[1].expires, reverse=True)[:_MAX_SHOWN]:
        permissions = ", ".join(token.permissions)
        end = moment(token.expires, "at ")
        yield Labelled("  ", Message(t"{token_id} of {token.subject} ({permissions}), which would expire {end}"))
    if len(tokens) > _MAX_SHOWN:
        yield f"  and {len(tokens) - _MAX_SHOWN} more"
    if have_ended:
        yield Message(t"Their clients need new ones from a head that stays, such as: {new_token_command()}")
