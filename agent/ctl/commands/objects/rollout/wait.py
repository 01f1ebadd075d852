"""--wait: first for the files of an object, then for the boot sets that need them."""

import time

from msgspec.structs import replace

from agent.base.text.advice import Message
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import describe_off
from agent.ctl.commands.objects.records import BOOTCONFIG, ReceivedObject
from agent.ctl.commands.objects.results import Rollout
from agent.ctl.commands.objects.rollout.boot_sets import wait_for_sets
from agent.ctl.commands.objects.rollout.copies import wait_for_copies
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.display.output import eprint, eprint_result
from agent.ctl.display.result import AnyResult


def wait_for_heads(agent: AgentEndpoint, stored: ReceivedObject, done: AnyResult) -> Rollout:
    """Wait until all heads have the files and the sets of an object. Raises CliError.

    `done` is the change that came before. If the wait fails, it is printed to standard error with its warnings.
    """
    began = time.monotonic()  # --timeout limits both waits together.
    try:
        with after_changes(done.changed):
            copies = wait_for_copies(agent, stored)
            lacks_kernel = stored.kind is BOOTCONFIG and not stored.has_kernel
            sets = [] if lacks_kernel else wait_for_sets(agent, stored, began)
    except CliError, KeyboardInterrupt:
        eprint_result(done)
        raise
    for uid in sorted(set(copies.skipped).union(*(boot_set.behind for boot_set in sets))):
        eprint(Message(t"{describe_off(uid)} It catches up when it returns."))
    return replace(copies, boot_sets=sets, lacks_kernel=lacks_kernel)
