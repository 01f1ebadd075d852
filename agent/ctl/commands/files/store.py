"""cw-headctl files unused, references, missing, accept-empty and usage: what the store has and needs."""

from agent.copies.wire import LIST_MISSING
from agent.ctl.client.api import request
from agent.ctl.client.progress import show_progress
from agent.ctl.commands.files import store_views as views
from agent.ctl.commands.files import unused_views, usage_views
from agent.ctl.commands.files.filenames import resolve_filename
from agent.ctl.commands.files.results import DirectoryListing, DiskShares, MissingFiles, References, UnusedFiles
from agent.ctl.commands.files.search_answers import select_details
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import degraded_if
from agent.ctl.display.result import Result
from agent.files.wire import (
    ACCEPT_EMPTY,
    LIST_REFERENCES,
    LIST_UNUSED,
    MEASURE_DIRECTORY,
    SEARCH_PROGRESS,
    AcceptEmptyRequest,
)
from agent.images.wire import MEASURE_STORE


def list_unused(arguments: Arguments) -> Result[UnusedFiles]:
    """List the unused files, and the unreferenced ones that stay, with the reason."""
    doing = "list the unused files"
    with show_progress(arguments.agent, SEARCH_PROGRESS, doing):
        reply = request(arguments.agent, LIST_UNUSED, doing=doing)
    unused = UnusedFiles(reply.data, reply.meta, has_quorum=reply.has_quorum)
    as_json = {
        "unused": reply.raw_data,
        "kept": reply.raw_meta["kept"],
        "skipped": reply.raw_meta["skipped"],
        **select_details(reply.raw_meta, "kept_groups", "unsearched", "unwritable"),
    }
    return Result(unused, *unused_views.with_folding(unused_views.unused_files, unused.meta), json=as_json)


def list_references(arguments: Arguments) -> Result[References]:
    """List which objects refer to which files, or to one file."""
    filename = None
    if arguments.filename:
        filename = resolve_filename(arguments.agent, arguments.filename)
    reply = request(arguments.agent, LIST_REFERENCES.query(filename=filename), doing="list the references")
    found = References(reply.data, arguments.filename)
    return Result(found, views.references, views.references_for_terminal, json=reply.raw_data)


def list_missing(arguments: Arguments) -> Result[MissingFiles]:
    """List the files that are not in the store or incomplete, and the objects that are gone. Degraded if any is."""
    reply = request(arguments.agent, LIST_MISSING, doing="list the missing files")
    files = reply.data
    meta = reply.meta
    damaged = sorted(set(meta.get("damaged", ())) - {file.filename for file in files})
    status = degraded_if(files or damaged or meta["missing_objects"])
    return Result(MissingFiles(files, damaged, meta), views.missing_files, json=reply.raw_data, exit_status=status)


def accept_empty(arguments: Arguments) -> Result[str]:
    """Confirm that the platform has no files of one kind on purpose."""
    reply = request(arguments.agent, ACCEPT_EMPTY, AcceptEmptyRequest(arguments.kind), doing="confirm this")
    return Result(reply.data, views.empty_accepted, json=reply.raw_data, changed=reply.changed)


def show_usage(arguments: Arguments) -> Result[DiskShares] | Result[DirectoryListing]:
    """Show what uses the store's disk, or one directory."""
    if arguments.directory is not None:
        return _show_directory(arguments)
    reply = request(arguments.agent, MEASURE_STORE, doing="measure the file store")
    disk = DiskShares(reply.data, has_quorum=reply.has_quorum, caveats=reply.meta.get("caveats"))
    return Result(disk, usage_views.disk_usage, json=reply.raw_data)


def _show_directory(arguments: Arguments) -> Result[DirectoryListing]:
    doing = "measure the directory"
    directory = "." if arguments.directory == "./" else resolve_filename(arguments.agent, arguments.directory)
    with show_progress(arguments.agent, SEARCH_PROGRESS, doing):
        reply = request(arguments.agent, MEASURE_DIRECTORY.query(directory=directory), doing=doing)
    listing = DirectoryListing(reply.data, has_quorum=reply.has_quorum)
    return Result(listing, usage_views.directory_for_pipe, usage_views.directory_for_terminal, json=reply.raw_data)
