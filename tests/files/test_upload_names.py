"""The names of uploaded files."""

import pytest

from agent.base.checksums import Checksum
from agent.files.unused_rules import unused_reason
from agent.files.upload_names import is_uploaded, upload_name
from agent.images.validation.file_fields import check_filename
from agent.records.file_references import extract_names

SUM = Checksum("sha256", "9f86d081" * 8)


@pytest.mark.parametrize("name", ["compute", "Rocky 9.4 (GPU)", "-rf", "*", ".part", "計算", "x" * 255, "${a},b%20"])
def test_the_name_of_an_upload_is_plain_and_recognized(name):
    filename = upload_name(name, "content", "0a1b2c3d", SUM)
    check_filename(filename)
    assert filename[0].isalnum()
    assert extract_names(filename) == {filename}
    assert unused_reason(filename) == "unreferenced"
    assert is_uploaded(filename, str(SUM))


@pytest.mark.parametrize(
    "chksum", [None, "", 5, "sha256:9f86d0819f86d081", f"sha256:{'0' * 64}", f"sha1:{'9f86d081' * 5}"]
)
def test_a_file_with_another_checksum_is_no_upload(chksum):
    assert not is_uploaded(upload_name("a", "iso", "0a1b2c3d", SUM), chksum)


@pytest.mark.parametrize("filename", [None, "compute.squashfs", SUM.digits, SUM.digits[:32]])
def test_a_file_with_another_name_is_no_upload(filename):
    assert not is_uploaded(filename, str(SUM))
