"""The output of a rolling restart."""

from collections.abc import Iterator, Sequence

from agent.base.text.advice import Message
from agent.base.text.remote_advice import direct_to_head
from agent.ctl.commands.services.action_views import advise_logs, describe_survivors, logged_errors, warn_of_static
from agent.ctl.commands.services.rolling.results import HeadRestart, RestartState, RollingPlan, RollingRestart
from agent.ctl.commands.services.selection import HeadServices
from agent.ctl.commands.services.standbys import describe_standby, describe_unrestarted
from agent.ctl.display.blocks import Block, Diagnostic, Prose, Table, Verbatim
from agent.services.journal.no_cause import NO_CAUSE


def rolling_plan(plan: RollingPlan) -> Iterator[Block]:
    """Render the heads in their order, with the present states of the services."""
    rows = []
    for head in plan.heads:
        if head.skip_reason:
            rows.append((head.label, "skip", str(head.skip_reason)))
        else:
            rows.append((head.label, "restart" if head.services.selected else "skip", _describe_states(head.services)))
    yield Table(("head", "plan", Prose("now")), rows)
    yield "One head at a time, in this order. The restart stops at the first failure."
    yield from warn_of_static({head.label: head.services for head in plan.heads})


def _describe_states(services: HeadServices) -> str:
    selected = services.selected
    states = []
    for name, service in services.before.items():
        if name in services.standbys:
            states.append(f"{name} is {describe_standby(service)} (skipped)")
        else:
            remark = "" if name in selected else " (the pattern skips it)"
            states.append(f"{name} is {service.state}{remark}")
    return ", ".join(states)


def rolling_outcome(outcome: RollingRestart) -> Iterator[Block]:
    """Render the result of each head, and where the restart has stopped. Advice about a head acts on that head."""
    rows = [
        (head.plan.label, head.state.value, direct_to_head(Message.of(head.detail), head.plan.agent.head) or None)
        for head in outcome.heads
    ]
    yield Table(("head", "result", Prose("detail")), rows)
    for head in outcome.heads:
        yield from logged_errors(head.errors, "restart", f" on {head.plan.label}")
        for note in describe_survivors(head.results):
            yield Diagnostic(Message(t"{head.plan.label}: {direct_to_head(note, head.plan.agent.head)}"))
    failed = outcome.first_failed
    if failed is None:
        yield from describe_unrestarted(outcome.unrestarted)
        return
    line = f"Stopped at {failed.plan.label}."
    if untouched := outcome.select(RestartState.UNTOUCHED):
        line += f" Not touched: {join_labels(untouched)}."
    yield line
    yield from map(Verbatim, failed.journal)
    if failed.failed_service and failed.journal_lacks_cause:
        yield Message(t"For {failed.failed_service} on {failed.plan.label}, {NO_CAUSE}.")
    elif failed.failed_service and not Message.of(failed.detail).commands:
        yield direct_to_head(advise_logs([failed.failed_service]), failed.plan.agent.head)


def join_labels(heads: Sequence[HeadRestart]) -> str:
    """Return the names of heads for a sentence."""
    return ", ".join(head.plan.label for head in heads)
