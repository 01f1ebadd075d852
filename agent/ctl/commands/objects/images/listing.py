"""cw-headctl images ls."""

from collections.abc import Sequence

from msgspec.structs import asdict

from agent.copies.wire import LIST_HOLDERS
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.images import views
from agent.ctl.commands.objects.images.views import ImageCopies, ImageList, ListedImage, UnusedImages
from agent.ctl.commands.objects.lookup import list_objects
from agent.ctl.commands.objects.records import IMAGE, ReceivedObject
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.result import Result
from agent.images.wire import LIST_UNUSED_IMAGES, LIST_USAGE, Fields


def list_images(arguments: Arguments) -> Result[ImageList] | Result[UnusedImages]:
    """List all images, or the unused ones."""
    if getattr(arguments, "unused", False):  # `cw-headctl images` alone lacks the option.
        return _list_unused(arguments.agent)
    return _list_all(arguments.agent)


def _list_unused(agent: AgentEndpoint) -> Result[UnusedImages]:
    reply = request(agent, LIST_UNUSED_IMAGES, doing="list the unused images")
    images = reply.data
    freed_bytes = reply.meta["bytes"] if images else 0
    prunable_bytes = reply.meta.get("prunable_bytes", freed_bytes) if images else 0
    unused = UnusedImages(images, freed_bytes, prunable_bytes, has_quorum=reply.has_quorum)
    return Result(unused, views.unused_images, json=reply.raw_data)


def _list_all(agent: AgentEndpoint) -> Result[ImageList]:
    """List the images. If their usage is not known, the agent's own records are still an answer."""
    records = list_objects(agent, IMAGE).objects
    usage_failure = None
    try:
        images = _join_with_usage(agent, records)
    except CliError as err:
        if err.http_status != 503:
            raise
        images = [_without_usage(record) for record in records]
        usage_failure = err.message
    copies = _request_copies(agent) if images else ImageCopies()
    return Result(
        ImageList(images, copies, usage_failure),
        views.image_list,
        json=[_to_json(image, copies) for image in images],
        exit_status=degraded_if(usage_failure),
    )


def _join_with_usage(agent: AgentEndpoint, records: Sequence[ReceivedObject]) -> list[ListedImage]:
    """Return the images of all sources, those of the agent with their records. Raises CliError."""
    reply = request(agent, LIST_USAGE, doing="determine which images are used")
    by_uid = {record.uid: record for record in records}
    images = []
    for usage, raw in zip(reply.data, reply.raw_data, strict=True):
        name = usage.name or usage.uid
        # An image that was copied from the platform has the same uid in both sources.
        if usage.source == "agent" and (record := by_uid.get(usage.uid)):
            images.append(ListedImage(name, record.files.get("content"), usage, record.fields | raw))
        else:
            images.append(ListedImage(name, None, usage, raw))
    return images


def _without_usage(record: ReceivedObject) -> ListedImage:
    return ListedImage(record.name, record.files.get("content"), None, {**record.fields, "source": "agent"})


def _request_copies(agent: AgentEndpoint) -> ImageCopies:
    try:
        reply = request(agent, LIST_HOLDERS, doing="ask which heads have the images")
    except CliError as err:
        if err.http_status != 503:
            raise
        return ImageCopies()
    return ImageCopies({file.filename: file for file in reply.data}, len(reply.meta["heads"]))


def _to_json(image: ListedImage, copies: ImageCopies) -> Fields:
    heads = None
    if holders := copies.holders.get(image.filename):
        heads = {state: uids for state, uids in asdict(holders).items() if state != "filename"}
    return {**image.raw, "heads": heads}
