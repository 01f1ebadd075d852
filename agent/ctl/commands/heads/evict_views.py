"""The plans and the results of `heads evict`."""

from collections.abc import Iterator

from agent.base.text.advice import Command, Message, ctl, head, operands
from agent.ctl.commands.heads.results import CompromisedEviction, DownEviction, DownEvictionPlan, HeadEviction
from agent.ctl.commands.heads.views import tabulate_down
from agent.ctl.commands.shared.ending_tokens import describe_tokens
from agent.ctl.commands.shared.recovery import describe_source
from agent.ctl.commands.shared.sole_files import KEEP_ITS_DISK, describe_sole_files
from agent.ctl.display.blocks import Block, Line, Table, Variant
from agent.ctl.display.formats import format_count
from agent.heads.wire import KeptHead


def head_plan(plan: HeadEviction) -> Iterator[Block]:
    """Render what the eviction of one head would do."""
    name = plan.head.description or "without a description"
    yield Variant(
        f"1 head leaves the cluster permanently: {plan.uid}, {name}, {plan.head.state}.",
        f"1 head leaves the cluster permanently: {name}, {plan.head.state}, uid {plan.uid}.",
    )
    yield "Its certificate and its tokens are refused from then on."
    yield from describe_tokens(plan.tokens)
    if plan.is_compromised:
        yield "All unused join tokens are revoked. Then confirm the heads that it could have added or changed."
        yield from describe_sole_files(plan.sole_files, "Do not trust its copies. Upload these files again.")
    else:
        yield from describe_sole_files(plan.sole_files)


def head_evicted(done: HeadEviction) -> Iterator[Block]:
    """Render an evicted head. A terminal gets its description, because the list of heads no longer has its name."""
    yield Variant(f"Removed {done.uid}", f"Removed {done.head.description or done.uid}")
    yield from describe_tokens(done.tokens, have_ended=True)
    yield from describe_sole_files(done.sole_files, KEEP_ITS_DISK)


def down_plan_for_pipe(plan: DownEvictionPlan) -> Iterator[Block]:
    """Render the heads that would be evicted with uids and times."""
    yield Table(
        ("uid", "last seen", "description"), [(down.uid, down.last_seen, down.description) for down in plan.down]
    )
    yield from _explain_plan(plan)


def down_plan_for_terminal(plan: DownEvictionPlan) -> Iterator[Block]:
    """Render the heads that would be evicted with names and ages."""
    yield tabulate_down(plan.down)
    yield from _explain_plan(plan)


def _explain_plan(plan: DownEvictionPlan) -> Iterator[Line]:
    yield from map(_describe_kept, plan.kept)
    yield f"{format_count(len(plan.down), 'head')} would be removed permanently."
    yield from describe_tokens(plan.tokens)
    yield from describe_sole_files(plan.sole_files)
    if plan.is_forced:
        yield "If this head cannot write to the database, it continues alone. Keep the other head off."
    yield from plan.recovery


def down_evicted(done: DownEviction) -> list[Block]:
    """Render the heads that were evicted or kept."""
    lines: list[Block] = []
    for down in done.removed:
        lines.append(Variant(f"Removed {down.uid}  {down.description}", f"Removed {down.description or down.uid}"))
    lines += map(_describe_kept, done.kept)
    if done.records:
        lines += describe_source(done.records)
    lines += describe_tokens(done.tokens, have_ended=True)
    lines += describe_sole_files(done.sole_files)
    return lines or ["No head is down."]


def _describe_kept(kept: KeptHead) -> Line:
    return Message(t"Kept {head(kept.uid)}: {Message.from_steps(kept.steps, kept.reason)}")


def compromised_evicted(done: CompromisedEviction) -> Iterator[Block]:
    """Render what is left to do after the eviction of a compromised head."""
    for token in done.not_revoked:
        revoke = ctl("token", "revoke", *operands(token), root=True)
        yield Message(t"Not revoked: token {token}. Run: {revoke}")
    for uid in done.unconfirmed:
        yield Message(t"Not confirmed: {head(uid)}. To remove it: {compromised_command(uid)}")
    for secret in done.known:
        yield f"The head also knew {secret}"
    yield "It could read all records. Change passwords in kernel command lines and URLs, if there are any."
    review = ctl("heads").then(ctl("token", "ls"), ";")
    yield Message(t"It could forge dates. Check that you know every head and token: {review}")


def compromised_command(uid: str) -> Command:
    """Return the command that evicts a compromised head."""
    return ctl("heads", "evict", uid, "--compromised", root=True)
