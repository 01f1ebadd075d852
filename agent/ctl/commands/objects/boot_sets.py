"""On how many heads the sets of boot configurations are in force, and the wait of `--wait` until they are on all."""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from math import inf

from msgspec import to_builtins

from agent.base.advice import Message, Text, ctl, head
from agent.boot.wire import LIST_SETS, SetHeads
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.copy_wait import PATIENCE
from agent.ctl.commands.objects.objects import BOOTCONFIG, IMAGE, Fields, ReceivedObject, list_objects
from agent.ctl.display.errors import CliError
from agent.ctl.display.formats import format_count

_FIRST_PAUSE, _LAST_PAUSE = 0.1, 2.0


def list_sets(agent: AgentEndpoint) -> dict[str, SetHeads]:
    """Return the sets by the uid of their boot configuration. An agent that knows no boot directory has none."""
    try:
        reply = request(agent, LIST_SETS, doing="ask which boot sets are active", timeout=20.0)
    except CliError as err:
        if not err.lacks_route:
            raise
        return {}
    return {one.uid: one for one in reply.data}


def add_sets(agent: AgentEndpoint, bootconfigs: Sequence[Fields]) -> dict[str, SetHeads]:
    """Give each boot configuration the field `set`. Returns the sets by uid; none without a boot directory."""
    found = list_sets(agent) if any(one.get("kernel") for one in bootconfigs) else {}
    sets = {one["uid"]: known for one in bootconfigs if (known := found.get(one["uid"])) and known.url}
    for one in bootconfigs:
        one["set"] = to_builtins(sets.get(one["uid"]))
    return sets


def format_heads(one: SetHeads | None) -> str | None:
    """Format the number of heads on which a set is in force."""
    return f"{len(one.in_force)} of {len(one.in_force) + len(one.behind)}" if one else None


def describe_behind(sets: Iterable[SetHeads]) -> list[Text]:
    """Return a sentence for each head on which one of the sets is not in force."""
    return [
        Message("{} does not serve the current version of {}: {}.", head(uid, "Head "), one.name, reason)
        for one in sets
        for uid, reason in one.behind.items()
    ]


def wait_for_sets(agent: AgentEndpoint, stored: ReceivedObject, began: float, patience: float = PATIENCE) -> list[Text]:
    """Wait until the set of a boot configuration, or all sets with an image, are in force. Returns a line for each.

    Raises CliError if the heads get no further, or `agent.timeout` after the monotonic time `began`.
    """
    if stored.kind is BOOTCONFIG and not stored.fields.get("kernel"):
        return ["It has no kernel, so nodes get nothing from a boot directory. Set one with --kernel."]
    uids = [stored.uid] if stored.kind is BOOTCONFIG else []
    if stored.kind is IMAGE and list_sets(agent):
        uids = [one["uid"] for one in list_objects(agent, BOOTCONFIG) if one.get("image") == stored.uid]
    deadline, pause, last_work = began + (agent.timeout or inf), _FIRST_PAUSE, time.monotonic()
    while uids:
        found = list_sets(agent)
        sets = [found[uid] for uid in uids if uid in found]
        if not (late := [one for one in sets if one.behind]):
            counts = [(one.name, len(one.in_force)) for one in sets if one.in_force]
            return [
                f"{format_count(count, 'head')} now {'serves' if count == 1 else 'serve'} {name}."
                for name, count in counts
            ]
        now = time.monotonic()
        last_work = now if any(one.awaiting for one in late) else last_work
        if now >= min(deadline, last_work + patience) or all(one.is_refused for one in late):
            status = Message("See: {}", ctl("--all-heads", "status"))
            reason = Message.join(" ", [f"{stored.label} is recorded.", *describe_behind(late)[:5], status])
            raise CliError(reason, code="not-ready")
        time.sleep(min(pause, deadline - now))
        pause = min(_LAST_PAUSE, pause * 1.5)
    return []
