"""`show` of an image, a boot configuration or a repository."""

from agent.ctl.commands.objects import views
from agent.ctl.commands.objects.local_copies import LocalCopies
from agent.ctl.commands.objects.lookup import find_bootconfigs, get_object, list_names
from agent.ctl.commands.objects.records import BOOTCONFIG, IMAGE, ObjectKind
from agent.ctl.commands.objects.results import ObjectDetails
from agent.ctl.commands.objects.rollout.boot_sets import find_set, to_json_with_set
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.result import Result
from agent.images.wire import Fields


def show_object(arguments: Arguments) -> Result[ObjectDetails]:
    """Show the fields of an object, with its boot set or with the boot configurations that boot it."""
    agent = arguments.agent
    kind: ObjectKind = arguments.kind
    stored = get_object(agent, kind, arguments.name, f"show {kind.noun} {arguments.name}")
    booted_by = None
    if kind is not BOOTCONFIG:
        booted_by = find_bootconfigs(agent, stored)
    copies = LocalCopies(agent)
    files = copies.add_sizes(stored)
    boot_set = find_set(agent, stored)
    image_names = {}
    if stored.image_uid or stored.rollback_image_uid or stored.parent:
        image_names = list_names(agent, IMAGE)
    details = ObjectDetails(
        stored=stored,
        files=files,
        kernel_release=copies.find_kernel_release(stored),
        booted_by=booted_by,
        boot_set=boot_set,
        image_names=image_names,
    )
    return Result(details, views.object_details, json=_to_json(details))


def _to_json(details: ObjectDetails) -> Fields:
    if details.stored.kind is BOOTCONFIG:
        release = {"kernel_release": details.kernel_release} if details.kernel_release else {}
        needed = details.stored.rollback_image_uid
        rollback = {"rollback_image": needed} if needed else {}
        return to_json_with_set(details.stored, details.boot_set) | release | rollback
    return {**details.stored.fields, "booted_by": details.booted_by}
