"""References of objects to files and images that do not exist are found."""

from __future__ import annotations

from pathlib import Path

from agent.database.clean_plan import find_missing_files, find_missing_images
from agent.database.file_referrers import iter_filename_fields
from agent.model import Kind, Record

A, B = "a" * 32, "b" * 32


def test_fields_filename_are_found_at_any_depth() -> None:
    body = {
        "name": "rocky",
        "content": {"filename": "rocky.img", "size": 3},
        "extra": [{"filename": "one"}, {"deep": {"filename": "two"}}],
        "filename": "top",
        "filenames": ["not one"],
        "odd": {"filename": 7},
    }
    uses = iter_filename_fields([Record(Kind.IMAGE, A, 1, body)], Path("/store"))
    assert {(use.field, use.filename) for use in uses} == {
        ("content.filename", "rocky.img"),
        ("extra[0].filename", "one"),
        ("extra[1].deep.filename", "two"),
        ("filename", "top"),
    }


def test_each_reference_to_a_missing_file_is_a_finding() -> None:
    records = [
        Record(Kind.BOOTCONFIG, uid, 1, {"kernel": {"filename": "vmlinuz"}, "initramfs": {"filename": "here"}})
        for uid in (A, B)
    ]
    findings = list(find_missing_files(list(iter_filename_fields(records, Path("/store"))), {"vmlinuz"}))
    assert [(f.kind, f.uid, f.field, f.target) for f in findings] == [
        ("bootconfig", A, "kernel.filename", "vmlinuz"),
        ("bootconfig", B, "kernel.filename", "vmlinuz"),
    ]


def test_only_unknown_images_are_findings() -> None:
    images = [Record(Kind.IMAGE, A, 1, {}, name="rocky")]
    given = ["rocky", A, None, "gone", ["odd"]]
    records = [Record(Kind.BOOTCONFIG, str(n), 1, {"image": image}) for n, image in enumerate(given)]
    records.append(Record(Kind.BOOTCONFIG, "without", 1, {}))
    assert [(f.uid, f.target) for f in find_missing_images(records, images)] == [("3", "gone"), ("4", "['odd']")]
