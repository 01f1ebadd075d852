"""--all-heads: runs any command on every head, through this head's agent."""

import os
import traceback
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

from agent.base.text.advice import Message, head
from agent.ctl.cli.merged_result import HeadOutcome, merge_results
from agent.ctl.cli.one_head import run_on_head
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import describe_off, head_label, request_roster
from agent.ctl.client.parallel import run_in_parallel
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Line
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.formats import format_count
from agent.ctl.display.output import eprint, eprint_result, print_error
from agent.ctl.display.result import AnyResult, Result, notice
from agent.log.sanitize import mask_secrets


def run_on_all_heads(arguments: Arguments, agent: AgentEndpoint) -> AnyResult:
    """Run a command on all heads: at the same time if it only reads, otherwise one after the other. Raises CliError.

    The command may declare a `review`, which gets the values of all heads. Each line that it returns is a fault of
    the whole, and makes the result degraded.
    """
    heads = _AllHeads(arguments, agent)
    if not arguments.changes:
        outcomes = run_in_parallel(heads.run, heads.labels)
    elif "dry_run" in arguments:
        outcomes = heads.run_with_plans()
    else:
        outcomes = heads.run_in_turn()
    faults = []
    if "review" in arguments:
        faults = arguments.review([outcome.value for outcome in outcomes.values() if isinstance(outcome, Result)])
    merged = heads.merge(outcomes, faults)
    return replace(merged, exit_status=merged.exit_status or degraded_if(faults))


class _AllHeads:
    """One run of a command on all heads. Outcomes and labels are by uid."""

    def __init__(self, arguments: Arguments, agent: AgentEndpoint) -> None:
        roster = request_roster(agent)
        # A command declares it if the next run makes up for this one.
        skipped = roster.list_off() if "may_skip_heads" in arguments and arguments.may_skip_heads(arguments) else set()
        for uid in sorted(skipped):
            eprint(describe_off(uid))
        self.labels = {uid: head_label(uid, roster.heads) for uid in sorted(roster.heads.keys() - skipped)}
        self._roster = roster
        self._arguments = arguments
        self._display = arguments.display
        self._agent = _with_new_search_id(agent)
        self._action = f"run `{arguments.command}` on all heads"

    def run(self, uid: str, **overrides: object) -> HeadOutcome:
        """Run the command on one head, with some other arguments."""
        agent = self._agent
        if uid != self._roster.own_uid:
            agent = agent.on(uid)
        overrides["is_in_maintenance"] = self._roster.is_in_maintenance(uid)
        try:
            return run_on_head(Arguments(**vars(self._arguments) | overrides), agent) or notice()
        except CliError as err:
            return err
        except Exception as err:  # noqa: BLE001  # The results of the other heads must still be shown.
            return _report_bug(err, self._arguments.command, uid)

    def run_in_turn(self) -> dict[str, HeadOutcome]:
        """Ask once, and run a command that has no dry run.

        The command may declare a `preview`, which examines one head. Its `preview_view` adds the values to the plan,
        by label, and each run gets its own as `previewed`. A head whose preview fails still has its turn.
        """
        values = {}
        notes = []
        if "preview" in self._arguments:
            previews = run_in_parallel(partial(self.run, run=self._arguments.preview), self.labels)
            values = {uid: preview.value for uid, preview in previews.items() if isinstance(preview, Result)}
            notes = list(self._arguments.preview_view({self.labels[uid]: values[uid] for uid in sorted(values)}))
        count = format_count(len(self.labels), "head")
        names = ", ".join(self.labels.values())
        plan = notice(f"`{self._arguments.command}` on {count}, one after the other: {names}", *notes)
        self._display.confirm(self._action, plan)
        return {uid: self.run(uid, previewed=values.get(uid)) for uid in self.labels}

    def run_with_plans(self) -> dict[str, HeadOutcome]:
        """Collect a dry run of each head, ask once, and let each head do at most what it has shown."""
        outcomes = run_in_parallel(partial(self.run, dry_run=True), self.labels)
        if self._arguments.dry_run:
            return outcomes
        plans = {uid: plan for uid, plan in outcomes.items() if isinstance(plan, Result)}
        if any(plan.to_confirm for plan in plans.values()):
            self._confirm(plans)
        self._agent = _with_new_search_id(self._agent)  # The operator may have taken hours to confirm.
        for uid, plan in plans.items():
            # Each head plans again, because the heads before it may have changed the database or a shared store.
            outcomes[uid] = self.run(uid, display=replace(self._display, shown_items=plan.to_confirm))
        return outcomes

    def merge(self, outcomes: Mapping[str, HeadOutcome], notes: Sequence[Line] = ()) -> AnyResult:
        """Print the errors, and return one result for all heads."""
        ordered = {uid: outcomes[uid] for uid in self._display.sort_heads(outcomes)}
        for uid, outcome in ordered.items():
            if isinstance(outcome, CliError):
                print_error(self.labels[uid], outcome)
        return merge_results(ordered, self.labels, notes)

    def _confirm(self, plans: Mapping[str, AnyResult]) -> None:
        failed = self._display.sort_heads(uid for uid in self.labels if uid not in plans)
        merged = self.merge(plans, [Message(t"{head(uid)} has no plan, and is left out.") for uid in failed])
        if self._display.can_ask:
            self._display.confirm(self._action, merged, word=getattr(self._arguments, "confirm_word", ""))
        else:  # Without --yes, only the heads fail that need consent.
            eprint_result(merged)


def _with_new_search_id(agent: AgentEndpoint) -> AgentEndpoint:
    return replace(agent, search_id=os.urandom(16).hex())


def _report_bug(err: Exception, command: str, uid: str) -> CliError:
    """Print the traceback of an unexpected exception, and return it as the error of that head."""
    for line in mask_secrets("".join(traceback.format_exception(err))).splitlines():
        eprint(line)
    return CliError(
        Message(t"cannot run `{command}`: the answer of {head(uid, 'head ')} could not be processed: {repr(err)}")
    )
