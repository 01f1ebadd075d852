"""References of objects to files and images that do not exist are found."""

from pathlib import Path

import pytest

from agent.files.objects.filename_fields import iter_filename_fields
from agent.files.objects.links import find_broken_links, find_links_without_file, to_finding
from agent.records.record import Kind, Record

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


def test_a_recorded_size_belongs_to_the_filename_beside_it() -> None:
    body = {"size": 1, "a": {"filename": "a", "size": "3"}, "b": [{"filename": "b", "size": 4}], "c": {"filename": "c"}}
    uses = iter_filename_fields([Record(Kind.IMAGE, A, 1, body)], Path("/store"))
    assert {use.filename: use.size for use in uses} == {"a": 3, "b": 4, "c": None}


def test_only_unknown_images_are_findings() -> None:
    images = [Record(Kind.IMAGE, A, 1, {}, name="rocky")]
    given = ["rocky", A, None, "gone", ["odd"]]
    records = [Record(Kind.BOOTCONFIG, str(n), 1, {"image": image}) for n, image in enumerate(given)]
    records.append(Record(Kind.BOOTCONFIG, "without", 1, {}))
    findings = map(to_finding, find_broken_links([*records, *images]))
    assert [(f.uid, f.target) for f in findings] == [("3", "gone"), ("4", "['odd']")]


@pytest.mark.parametrize(
    ("body", "missing"),
    [
        ({"repo": "Rocky 9"}, []),
        ({"repo": "alma"}, [("repo", "alma")]),
        ({"image": "Rocky 9"}, [("image", "Rocky 9")]),
        ({"cmdline": "inst.repo=http://h/api/v1/repo/Rocky%209/content/ quiet"}, []),
        ({"cmdline": "inst.repo=<BASE_URL>/api/v1/repo/alma/content/"}, [("repo", "alma")]),
        ({"cmdline": f"root=live:http://h/api/v1/image/{B}"}, [("image", B)]),
        ({"cmdline": "inst.repo=http://mirror/repo/alma/"}, []),
        ({"cmdline": "root=http://h/api/v1/image/node-${role}/content"}, []),
    ],
)
def test_a_boot_configuration_names_objects_in_fields_and_in_urls(body: dict[str, str], missing: list[object]) -> None:
    objects = [Record(Kind.REPO, A, 1, {}, "Rocky 9"), Record(Kind.BOOTCONFIG, B, 1, body)]
    assert [link.target for link in find_broken_links(objects)] == missing


def test_a_link_to_a_deleted_image_may_have_its_name_or_its_uid_in_capitals() -> None:
    objects = [Record(Kind.BOOTCONFIG, B, 1, {"cmdline": f"root=live:http://h/api/v1/image/{A.upper()}/content"})]
    assert {link.target[1] for link in find_links_without_file(objects)} == {A.upper(), A}
