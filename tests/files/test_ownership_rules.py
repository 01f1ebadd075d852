"""What happens to a file, and whether a cleanup may take it afterwards."""

from functools import reduce

import msgspec
import pytest

from agent.base.checksums import Checksum
from agent.files.ownership_rules import (
    KnownFile,
    Lost,
    Merged,
    NamedByObject,
    NamedByUrl,
    Ownership,
    Read,
    Replaced,
    StrayUploadRead,
    Written,
    advance,
    may_cleanup_take,
)
from agent.files.upload_names import upload_name

CONTENT, OTHER = (frozenset([Checksum("sha256", digit * 64)]) for digit in "01")
NONE = frozenset()
VERSION = (1, 2, 3)
ISO, UPLOAD = "dvd.iso", upload_name("gpu", "content", "0" * 8, *CONTENT)
REGISTERED = NamedByObject("cluster", CONTENT)
WITHOUT_CHECKSUM = NamedByObject("cluster", NONE)
IN_URL = NamedByUrl("cluster", NONE, CONTENT)
DELETED, RESTORED = Lost("change"), Lost("records")


def note_of(*events):
    return reduce(advance, events, Ownership())


CASES = {
    # The file, its events, and whether it goes in a store of the site, and in one of the agent.
    "unknown": (ISO, [], False, True),
    "only read": (ISO, [Read(NONE)], False, True),
    "registered": (ISO, [REGISTERED, DELETED], True, True),
    "registered, then read": (ISO, [WITHOUT_CHECKSUM, Read(NONE), DELETED], True, True),
    "registered with another checksum": (ISO, [NamedByObject("cluster", OTHER), DELETED], False, True),
    "registered, then replaced": (ISO, [WITHOUT_CHECKSUM, Replaced(), DELETED], False, True),
    "replaced by the same bytes": (ISO, [REGISTERED, Replaced(), Read(NONE), DELETED], True, True),
    "in a URL": (ISO, [IN_URL, Read(NONE), DELETED], False, True),
    "in a URL, then registered": (ISO, [IN_URL, WITHOUT_CHECKSUM, DELETED], True, True),
    "registered, then in a URL": (ISO, [REGISTERED, IN_URL, DELETED], True, True),
    "without a checksum, then in a URL": (ISO, [WITHOUT_CHECKSUM, IN_URL, DELETED], False, True),
    "lost by a restore": (ISO, [REGISTERED, RESTORED, DELETED], False, False),
    "named again after a restore": (ISO, [REGISTERED, RESTORED, REGISTERED, DELETED], True, True),
    "unknown upload": (UPLOAD, [], False, False),
    "upload": (UPLOAD, [Written(NONE)], True, True),
    "changed upload": (UPLOAD, [Written(CONTENT), REGISTERED, DELETED, Replaced()], True, True),
    "stray upload": (UPLOAD, [StrayUploadRead(NONE), DELETED], False, False),
    "stray only while the notes were unreadable": (
        UPLOAD,
        [Written(NONE), Merged(note_of(StrayUploadRead(NONE)))],
        True,
        True,
    ),
    "restore before they were unreadable": (ISO, [REGISTERED, RESTORED, Merged(note_of(DELETED))], False, False),
    "named while they were unreadable": (ISO, [RESTORED, Merged(note_of(REGISTERED, DELETED))], True, True),
    "in a URL while they were unreadable": (ISO, [Merged(note_of(IN_URL, DELETED))], False, True),
    "unfinished transfer": (f".upload-{'a' * 32}-{'b' * 16}.part", [], True, True),
}


@pytest.mark.parametrize(("filename", "events", "of_site", "of_agent"), CASES.values(), ids=CASES)
def test_whose_file_it_is(filename, events, of_site, of_agent):
    known = [KnownFile(note_of(*events), VERSION, CONTENT)] if events else []
    assert may_cleanup_take(filename, VERSION, known, is_agents_store=False) is of_site
    assert may_cleanup_take(filename, VERSION, known, is_agents_store=True) is of_agent


@pytest.mark.parametrize("version", [None, (1, 2, 4)])
def test_a_registration_is_of_one_version(version):
    assert not may_cleanup_take(ISO, version, [KnownFile(note_of(REGISTERED), VERSION, CONTENT)], is_agents_store=False)


def test_a_merge_and_new_content_decide_every_field():
    """A new field needs a value here, and so a rule."""
    full = Ownership(CONTENT, "change", "cluster", is_only_in_urls=True, is_written=True)
    assert all(msgspec.structs.astuple(full))
    assert advance(Ownership(), Merged(full)) == advance(full, Merged(Ownership())) == full
    assert advance(full, Replaced()) == Ownership(CONTENT, "change")
