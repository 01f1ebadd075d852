"""cw-headctl bootconfigs rollback."""

from __future__ import annotations

from msgspec import structs

from agent.ctl.client.api import request
from agent.ctl.commands.objects.bootconfigs import views
from agent.ctl.commands.objects.bootconfigs.results import BootconfigRollback
from agent.ctl.commands.objects.formats import describe_mislabelled
from agent.ctl.commands.objects.lookup import get_object, list_names
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE, ReceivedObject, read_warnings
from agent.ctl.commands.objects.rollout.wait import wait_for_heads
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.result import Result
from agent.images.wire import ROLL_BACK


def roll_back(arguments: Arguments) -> Result[BootconfigRollback]:
    """Restore what a boot configuration booted before its last change."""
    agent = arguments.agent
    doing = f"roll back boot configuration {arguments.name}"
    before = get_object(agent, BOOTCONFIG, arguments.name, doing)
    image_names = list_names(agent, IMAGE)
    endpoint = ROLL_BACK.at(before.uid).query(dry_run=arguments.dry_run)
    reply = request(agent, endpoint, doing=doing, if_match=before.etag)
    answer = reply.data
    rollback = BootconfigRollback(
        before=before,
        after=ReceivedObject(BOOTCONFIG, before.fields | answer.fields),
        changed_fields=list(answer.fields),
        restored=answer.restored,
        releases=answer.releases,
        image_names=image_names,
        warnings=read_warnings(reply),
        is_dry_run=arguments.dry_run,
    )
    if arguments.wait and not arguments.dry_run:
        rollout = wait_for_heads(agent, rollback.after, _to_result(rollback))
        rollback = structs.replace(rollback, rollout=rollout)
    return _to_result(rollback)


def _to_result(rollback: BootconfigRollback) -> Result[BootconfigRollback]:
    warnings = [*rollback.warnings, *describe_mislabelled(rollback.rollout.boot_sets if rollback.rollout else ())]
    fields = {**rollback.after.fields, "restored": rollback.restored, "warnings": list(map(str, warnings))}
    return Result(rollback, views.bootconfig_rollback, json=fields, changed=not rollback.is_dry_run)
