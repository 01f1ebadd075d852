"""The tables of limits, for administrators and for developers, have the limits of the code."""

import re

from agent.base import checksums
from agent.base.api.endpoint import LONGEST_CLEANUP
from agent.base.text import token_file
from agent.cluster.etcd_member.settings import QUOTA_BYTES
from agent.cluster.join.server import MAX_HEADS
from agent.config import Config
from agent.copies import jobs
from agent.copies.fetch import fetcher, partial_files
from agent.copies.holders import inventory
from agent.ctl.client import cleanup_wait
from agent.ctl.commands.objects.upload import stream_check, stream_formats
from agent.database.cleaner import MAX_FINDINGS
from agent.database.sent_records import MAX_DEPTH
from agent.files.platform import answers as platform_answers
from agent.files.platform import client as platform_client
from agent.files.references import budget, links, walk
from agent.files.references.match import layout
from agent.files.references.match.rootfs_texts import MAX_SINGLED_OUT
from agent.files.references.match.software import MAX_SITE_SOURCES
from agent.files.references.roots.configured import MAX_KEPT_SYSTEM_FILES, MAX_UNSEARCHED_FILES
from agent.files.references.roots.host_listing import MAX_ENTRIES
from agent.files.references.texts import reader as text_reader
from agent.files.references.texts import unscanned
from agent.files.references.words import readings, scanner
from agent.files.unused.guessed_files import MAX_KEPT_LISTED, MAX_MEASURED
from agent.heads import routes as heads
from agent.heads.patient_peers import LONGEST_SEARCH
from agent.heads.sole_files import MAX_SOLE_FILES
from agent.images.history.stored_form import MAX_OLDER_BYTES, MAX_VERSIONS
from agent.images.objects import schemas as object_schemas
from agent.images.prune.pruned_records import MAX_PRUNES
from agent.images.validation.file_fields import MAX_FILENAME_BYTES
from agent.log.facts import MAX_VALUE_LENGTH
from agent.peers.head_record import HEADS
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES, MAX_RELAYED_BYTES
from agent.records.change_checks import MAX_OBJECTS_SIZE
from agent.records.maintenance_lock import LONGEST_STEP
from agent.records.record_schema import MAX_ERRORS
from agent.services import routes as services
from agent.services.actions import request as action_request
from agent.services.health import udp_probes
from agent.services.journal import streams as journal_streams
from agent.services.table import selection
from agent.tokens import routes as tokens
from agent.web.connections import connection as connections
from agent.web.connections import event_streams, transfers
from agent.web.connections import limits as connection_limits
from agent.web.request import context as request_context
from agent.web.request.json_bodies import MAX_REPEATED
from agent.web.request.plans import PLAN_OF_FILES_FACTOR
from agent.web.request.token_claims import MAX_TOKEN_BYTES
from agent.web.transfer import file_request, file_response
from tests.support.documents import ROOT

UNITS = {"KiB": 2**10, "MiB": 2**20, "GiB": 2**30, "hours": 3600, "days": 86400}


def head_field(name):
    return int(re.search(r"'max(?:Length|Items)': (\d+)", str(HEADS.describe_fields()[name]))[1])


def longest(duration):
    """Return the most seconds that a type of durations accepts."""
    return duration.parse(duration.allowed.split()[-1])


LIMITS = {
    "body of a request, except an upload": Config().api.max_body,
    "body with files to remove or delete, on the Unix socket": PLAN_OF_FILES_FACTOR,
    "response of another head, with `--head`, `--all-heads` or `scope=cluster`": MAX_RELAYED_BYTES,
    "backup in the body of a request": MAX_LIST_RESPONSE_BYTES,
    "brackets, commas and colons that a body only repeats, in fields or file names": MAX_REPEATED,
    "concurrent bodies from clients with tokens": request_context.MAX_CONCURRENT_BODY_BYTES,
    "header of a request": (
        connections.MAX_BYTES_AHEAD,
        connections.MAX_HEADER_LINES,
        connections.MAX_HEADER_LINE_BYTES,
    ),
    "timeout for a body": request_context.BODY_TIMEOUT,
    "idle timeout of an upload": file_request.IDLE_TIMEOUT,
    "expansion of a compressed [pipe](images.md#pipes) that is checked": (
        stream_check.MAX_EXPANSION,
        stream_check.WINDOW,
    ),
    "time for the check of a pipe": (stream_check.MAX_SECONDS, stream_check.WINDOW),
    "memory to decompress a pipe, as after `zstd --long=30`": stream_formats.MAX_MEMORY,
    "timeout of a download": (file_response.BLOCK_TIMEOUT, checksums.BLOCK_BYTES),
    "concurrent uploads and downloads, counted separately for the Unix socket and TLS": transfers.MAX_TRANSFERS,
    "time for an upload or download to finish when the agent stops": transfers.STOP_GRACE,
    "timeout of a transfer between heads": (fetcher.STALL_TIMEOUT, fetcher.STALL_BYTES),
    "age of a stalled partial transfer": partial_files.MAX_IDLE_TIME,
    "concurrent runs of `files sync` and `files verify` on a head": jobs.MAX_RUNNING_JOBS,
    "results of finished sync and verify jobs": jobs.MAX_ENDED_JOBS,
    "time for which the body of a refused request is still read and discarded": (
        connections.LINGERING_TIME,
        connections.LINGERING_TIMEOUT,
    ),
    "timeout for an unauthenticated request": connection_limits.TIMEOUT,
    "connections of each kind: local, token, unauthenticated": connection_limits.MAX_CONNECTIONS,
    "connections of one address or user": connection_limits.MAX_CONNECTIONS_PER_ORIGIN,
    "event streams, such as that of `services watch`": event_streams.MAX_STREAMS,
    "event streams of one address or user": event_streams.MAX_STREAMS_PER_ORIGIN,
    "records of all images, boot configurations and repositories, without their files": MAX_OBJECTS_SIZE,
    "name of an object": object_schemas.MAX_NAME_LENGTH,
    "other text of an object, such as `description`, `cmdline` or one URL": object_schemas.MAX_TEXT_LENGTH,
    "`urls`, `mirrors` or `keys` of a repository": object_schemas.MAX_LIST_LENGTH,
    "`filename` of a file": MAX_FILENAME_BYTES,
    "`chksum` or `mtime` of a file": object_schemas.MAX_FILE_DETAIL_LENGTH,
    **{f"`{name}` of a head": head_field(name) for name in ("description", "ssh_public", "ca_pem", "addresses")},
    "file that a health check reads by TFTP": udp_probes.MAX_TFTP_BYTES,
    "heads of a cluster": MAX_HEADS,
    "database of etcd, with its history": QUOTA_BYTES,
    "length of a token": MAX_TOKEN_BYTES,
    "lifespan of a token": longest(tokens.LIFESPAN),
    "lifespan of a token that adds a head": tokens.MAX_JOIN_LIFESPAN.total_seconds(),
    "maintenance of a head": longest(heads.MAINTENANCE_DURATION),
    "pause of automatic restarts": longest(services.PAUSE_DURATION),
    "invalid fields of a record that one error lists": MAX_ERRORS,
    "files that `files unused` lists as kept": MAX_KEPT_LISTED,
    "copies that a head reports to the other heads": (inventory.MAX_FILES, inventory.MAX_NAME_BYTES),
    "files that only one head has, in one answer": MAX_SOLE_FILES,
    "versions of one boot configuration": (MAX_VERSIONS, MAX_OLDER_BYTES),
    "runs of `images prune` on one head that can be undone": MAX_PRUNES,
    "findings that a check or clean of the database lists": MAX_FINDINGS,
    "value in a line of the journal": MAX_VALUE_LENGTH,
    "levels of nesting in a record that a load adds or changes": MAX_DEPTH,
    "actions in one request for services": action_request._MAX_ACTIONS,
    "patterns in one request for services": selection._MAX_PATTERNS,
    "readers of the journal through the agent": journal_streams.MAX_READERS,
    "file with a token": token_file.MAX_BYTES,
    "responses of the platform in one scan": (
        platform_answers.MAX_BYTES,
        platform_answers.MAX_VALUES,
        platform_answers.MAX_OBJECTS,
        platform_answers.MAX_PAGES,
    ),
    "timeout of a request to the platform": (
        platform_client.TIMEOUT,
        platform_client.TIMEOUT * platform_client.TIMEOUTS_IN_ALL,
    ),
    "size of one text file": text_reader.MAX_FILE_SIZE,
    "size of a text below `[files] scan_also` that is no [menu](references.md#menus-outside-the-store)": (
        text_reader.MAX_SCRIPT_SIZE
    ),
    "entries below `[files] scan_also`, without packages and hidden files": MAX_ENTRIES,
    "all menus below `[files] scan_also`, and again all boot files that they name": (
        text_reader.MAX_TOTAL_SIZE,
        text_reader.MAX_WORDS,
    ),
    "text in base64 within one text file, after gzip is expanded": readings.MAX_DECODED_SIZE,
    "different lines of a text file whose line numbers are remembered": scanner.MAX_NUMBERED_LINES,
    "different words in a field of an object, such as `cmdline`": scanner.MAX_FIELD_WORDS,
    "words of a text file that `status` follows": walk.MAX_UNSCANNED_WORDS,
    "paths that `status` follows from the boot configurations": unscanned.MAX_UNSCANNED_PATHS,
    "symbolic links that `status` resolves": links.MAX_FOLLOWED_LINKS,
    "files in a referenced directory tree": layout.MAX_SMALL_TREE,
    "all text files reached only through small trees, exports or directories in menus, each of up to 1 MiB": (
        text_reader.MAX_SMALL_TREES_SIZE,
        text_reader.MAX_WORDS,
        walk.MAX_DEPTH,
    ),
    "all text files of up to 1 MiB reached through certain references": (
        text_reader.MAX_TOTAL_SIZE,
        text_reader.MAX_WORDS,
        walk.MAX_DEPTH,
    ),
    "all text files above 1 MiB, and those reached only through guesses, `[files] keep` or a menu, as boot files": (
        text_reader.MAX_TOTAL_SIZE,
        text_reader.MAX_WORDS,
        walk.MAX_DEPTH,
    ),
    "source files, such as `*.py`, in one tree of an unpacked root file system": MAX_SITE_SOURCES,
    "files in the source trees of a root file system that one word selects": MAX_SINGLED_OUT,
    "files of root file systems and their software that a pattern of `keep`, such as `*.py`, matches": (
        MAX_KEPT_SYSTEM_FILES
    ),
    "one search: memory of the agent, and processor time": (budget.MAX_MEMORY, budget.MAX_PROCESSOR_TIME),
    "files below `[files] unsearched` that a scan lists": MAX_UNSEARCHED_FILES,
    "wait of a cleanup for one search of another head": LONGEST_SEARCH,
    "wait of `cw-headctl`, or of a head that forwards the request, for a whole cleanup": LONGEST_CLEANUP,
    "one step of a cleanup, during which its lock renews itself": LONGEST_STEP,
    "wait of `files rm`, `images prune` or `database clean` for another cleanup": cleanup_wait.DEFAULT_WAIT,
    "kept files whose sizes `files unused` adds up": MAX_MEASURED,
}
"""The numbers of each row, by its first cell."""


def test_table_has_the_limits_of_the_code():
    pages = ("docs/reference/limits.md", "docs/developers/internal-limits.md")
    text = "".join((ROOT / page).read_text() for page in pages)
    rows = re.findall(r"^\| (?!what \|)(.+?) \| (.+?) \|", text, re.MULTILINE)
    documented = {}
    for what, limit in rows:
        found = re.findall(r"(\d+) ?([A-Za-z]*)", limit.replace(",", ""))
        numbers = tuple(int(number) * UNITS.get(unit, 1) for number, unit in found)
        documented[what] = numbers[0] if len(numbers) == 1 else numbers
    assert documented == LIMITS
