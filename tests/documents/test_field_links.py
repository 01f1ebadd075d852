"""The manual describes a field where its links say so."""

import re

from agent.files import file_kinds
from agent.files.wire import DirectoryUsage, UsageEntry
from tests.ctl.json_shapes import PAGE as JSON_PAGE
from tests.documents.endpoint_table import DOCUMENT as API_PAGE
from tests.support.documents import read_section


def read_names(page, anchor):
    """Return the words that a section has in backticks."""
    return set(re.findall(r"\w+", " ".join(re.findall("`(.*?)`", read_section(page, anchor)))))


def test_a_link_from_a_json_field_leads_to_a_section_that_has_it():
    links = re.findall(r"\[([^][]*)\]\(([\w./-]+)#([\w-]+)\)", JSON_PAGE.read_text())
    fields = [(field, page, anchor) for text, page, anchor in links for field in re.findall("`([a-z_]+)`", text)]

    assert fields
    for field, page, anchor in fields:
        assert field in read_names(JSON_PAGE.parent / page, anchor), f"{page}#{anchor}"


def test_the_fields_of_a_directory_are_described():
    fields = {*DirectoryUsage.__struct_fields__, *UsageEntry.__struct_fields__}

    assert fields <= read_names(API_PAGE, "disk-usage-of-a-directory")


def test_the_kinds_of_files_are_listed():
    kinds = {"ISO 9660", file_kinds.OTHER_KIND, *(kind for _, _, kind in file_kinds._MAGIC)}

    assert set(re.findall("`(.*?)`", read_section(API_PAGE, "kinds-of-files"))) == {"kind", *kinds}
