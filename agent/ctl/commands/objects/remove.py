"""`rm` of images, boot configurations and repositories."""

from collections.abc import Mapping, Sequence

from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects import views
from agent.ctl.commands.objects.local_copies import LocalCopies
from agent.ctl.commands.objects.lookup import find_bootconfigs, get_object, list_names
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE, ObjectKind, ReceivedObject, read_warnings
from agent.ctl.commands.objects.results import PlannedRemoval, Removal, RemovedObject
from agent.ctl.commands.objects.rollout.boot_sets import find_set
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.display.output import eprint_result
from agent.ctl.display.result import AnyResult, Result
from agent.images.wire import Fields


def remove_objects(arguments: Arguments) -> AnyResult:
    """Remove the records of objects, after a check of all of them and one confirmation."""
    kind: ObjectKind = arguments.kind
    found = [get_object(arguments.agent, kind, name, f"remove {kind.noun} {name}") for name in arguments.name]
    # A name and a uid can mean the same object.
    objects = list({stored.uid: stored for stored in found}.values())
    planned = [_plan_removal(arguments, stored) for stored in objects]
    plan = Result(planned, views.removal_plan, json=_to_json(arguments, [stored.to_json() for stored in objects]))
    if arguments.dry_run:
        return plan
    arguments.display.confirm(f"remove {', '.join(stored.label for stored in objects)}", plan)
    # Check all again before the first removal: the operator may have taken hours to confirm.
    unbooted = [stored for stored in objects if not _check_not_booted(arguments, stored)]
    image_names = list_names(arguments.agent, IMAGE) if any(stored.image_uid for stored in objects) else {}
    deleted = _delete(arguments.agent, objects, image_names)
    removal = Removal(deleted, image_names, may_free_space=any(stored.files for stored in unbooted))
    entries = [removed.stored.to_json(removed.warnings) for removed in removal.objects]
    return Result(removal, views.removal_done, json=_to_json(arguments, entries), changed=True)


def _plan_removal(arguments: Arguments, stored: ReceivedObject) -> PlannedRemoval:
    """Return the plan for one object. Raises CliError if it must stay."""
    stored.check_not_frozen(f"remove {stored.label}")
    files = LocalCopies(arguments.agent).add_sizes(stored)
    boot_set = find_set(arguments.agent, stored)
    return PlannedRemoval(stored, list(files.values()), boot_set, _check_not_booted(arguments, stored))


def _check_not_booted(arguments: Arguments, stored: ReceivedObject) -> list[str]:
    """Return the boot configurations that boot the object. Without --force, raises CliError if there are some."""
    if stored.kind is BOOTCONFIG:
        return []
    names = find_bootconfigs(arguments.agent, stored, force=arguments.force)
    if names and not arguments.force:
        users = f"configuration {names[0]} boots" if len(names) == 1 else f"configurations {', '.join(names)} boot"
        reason = f"cannot remove {stored.label}: boot {users} it. To remove it anyway, add --force"
        raise CliError(reason, code="conflict")
    return names


def _delete(
    agent: AgentEndpoint, objects: Sequence[ReceivedObject], image_names: Mapping[str, str]
) -> list[RemovedObject]:
    """Delete the objects in turn. If one fails, name those that are gone on standard error, and raise CliError."""
    removed: list[RemovedObject] = []
    try:
        with after_changes(removed):
            for stored in objects:
                endpoint = stored.kind.endpoints.delete.at(stored.uid)
                reply = request(agent, endpoint, doing=f"remove {stored.label}", if_match=stored.etag)
                removed.append(RemovedObject(stored, read_warnings(reply)))
    except CliError, KeyboardInterrupt:
        eprint_result(Result(Removal(removed, image_names), views.removal_done, json=None))
        raise
    return removed


def _to_json(arguments: Arguments, entries: list[Fields]) -> Fields:
    """Return the object itself for one name. Several names give a list, even if they mean one object."""
    if len(arguments.name) == 1:
        return entries[0]
    return {"removed": entries}
