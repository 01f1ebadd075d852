"""Histories in which the power fails at one step of a join, a leave or an eviction."""

import random
from dataclasses import dataclass

STEPS = {
    "join": ("begun", "listed", "switched", "offered", "member started", "voting"),
    "leave": ("begun", "withdrawn", "member removed", "unlisted", "switched"),
    "evict": ("sent", "member removed", "unlisted", "answered"),
}
"""What can be seen of each operation from outside. `runner.py` recognizes the steps."""


@dataclass(frozen=True)
class History:
    """Heads are numbered from 0. A head that joins has the number `size`."""

    operation: str
    size: int
    subject: int
    """The head that joins, leaves or is evicted."""
    actor: int
    """The head that invites or evicts it."""
    step: str
    delay: float
    """Seconds from that step to the power failure."""
    outage: tuple[int, ...]
    """The heads that lose power, in the order in which they return."""
    absent: int | None = None
    """A head that is off during the operation, and so has outdated records. It is in `outage`."""
    has_reconnected: bool = False
    """The subject's etcd has just restarted. etcd then delays a removal, which widens the gaps between the steps."""
    follows_advice: bool = False


def generate(seed):
    rng = random.Random(seed)
    operation = rng.choice(sorted(STEPS))
    count = rng.choice([2, 2, 3, 3, 4])
    heads = rng.sample(range(count), count)
    size = count - 1 if operation == "join" else count
    subject = heads[0]
    if operation == "join" or count == 4:
        subject = count - 1  # The fourth head has no vote, so the three others may lose one.
    actor, *bystanders = (head for head in heads if head != subject)
    steps = STEPS[operation]
    absent = None
    if count == 4:
        absent = bystanders[0]
        steps = steps[1:3] if operation == "join" else steps[-2:]
    elif count == 3 and operation == "evict" and rng.random() < 0.3:
        absent = subject
    victims = rng.choice([heads, heads, [subject], [actor], [actor, *bystanders]])
    outage = rng.sample(victims, len(victims))
    if absent is not None:
        outage = [absent, *(head for head in outage if head != absent)]
    return History(
        operation,
        size,
        subject,
        actor,
        step=rng.choice(steps),
        delay=rng.choice([0, 0.1, 0.7]),
        outage=tuple(outage),
        absent=absent,
        has_reconnected=operation != "join" and absent is None and rng.random() < 0.5,
        follows_advice=rng.random() < 0.25,
    )
