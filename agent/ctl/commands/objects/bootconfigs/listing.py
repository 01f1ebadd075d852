"""cw-headctl bootconfigs ls."""

from __future__ import annotations

from agent.ctl.client.api import decode
from agent.ctl.commands.objects.bootconfigs import views
from agent.ctl.commands.objects.bootconfigs.results import BootconfigList, BootconfigSummary
from agent.ctl.commands.objects.local_copies import LocalCopies
from agent.ctl.commands.objects.lookup import list_names, list_objects
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE
from agent.ctl.commands.objects.rollout.boot_sets import find_sets, to_json_with_set
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.result import Result


def list_bootconfigs(arguments: Arguments) -> Result[BootconfigList]:
    """List the boot configurations, each with its image, and the number of heads on which its boot set is active."""
    agent = arguments.agent
    listed = list_objects(agent, BOOTCONFIG)
    image_names = list_names(agent, IMAGE)
    boot_sets = find_sets(agent, listed.objects)
    copies = LocalCopies(agent)
    bootconfigs = [decode(stored.fields | copies.add_sizes(stored), BootconfigSummary) for stored in listed.objects]
    return Result(
        BootconfigList(bootconfigs, image_names, boot_sets, listed.platform_command),
        views.bootconfig_list,
        json=[to_json_with_set(stored, boot_sets.get(stored.uid)) for stored in listed.objects],
    )
