"""The same `add` or `set` uploads a file again if no running head has an intact copy."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path
from typing import Any

import pytest

from tests.copies.three_heads import StoreHead, three_heads
from tests.support.ctl.running import ctl

GOOD, BAD = b"\0good", b"\0evil"


@pytest.fixture
def heads(tmp_path: Path) -> Iterator[list[StoreHead]]:
    (tmp_path / "build").write_bytes(GOOD)
    with three_heads(tmp_path) as heads, chdir(tmp_path):
        yield heads


def run(head: StoreHead, line: str, status: int = 0, stdin: bytes = GOOD) -> dict[str, Any]:
    done = head.run(asyncio.to_thread(ctl, head.head.unix, "--json", *line.split(), stdin=stdin))
    assert done.returncode == status, done
    return json.loads(done.stdout)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("first", "again", "fields"),
    [
        ("images add a ./build", None, ["content"]),
        ("images add a -", None, ["content"]),
        ("images add a ./build --frozen", None, ["content"]),
        ("images add a - --frozen", None, ["content"]),
        ("images add a ./build", "images set a --content ./build", ["content"]),
        ("images add a ./build --frozen", "images set a --content ./build --frozen", ["content"]),
        ("bootconfigs add a --kernel ./build --initramfs - --cmdline quiet", None, ["kernel", "initramfs"]),
        ("repos add a --iso ./build", None, ["iso"]),
    ],
)
def test_the_upload_of_a_dead_head_is_repeated_under_its_name(
    heads: list[StoreHead], first: str, again: str | None, fields: list[str]
) -> None:
    one, two, three = heads
    added = run(one, first)
    one.stop()
    assert run(two, again or first) == added
    three.work()
    for field in fields:
        assert (three.root / added[field]["filename"]).read_bytes() == GOOD
    assert run(two, again or first) == {**added, "changed": False}


@pytest.mark.release
def test_add_repairs_one_file_and_gives_the_object_another(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    kernel = run(one, "bootconfigs add a --kernel ./build")["kernel"]
    one.stop()
    completed = run(two, "bootconfigs add a --kernel ./build --initramfs ./build")
    assert completed["kernel"] == kernel
    assert all((two.root / completed[field]["filename"]).exists() for field in ("kernel", "initramfs"))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("source", ["-", "./build"])
def test_other_content_does_not_take_the_place_of_a_lost_upload(heads: list[StoreHead], source: str) -> None:
    one, two, _ = heads
    run(one, "images add a ./build")
    before = two.ask("/image/a")
    one.stop()
    Path("build").write_bytes(BAD)
    refusal = run(two, f"images add a {source}", 1, stdin=BAD)
    assert (refusal["code"], refusal["changed"]) == ("exists", False)
    assert two.ask("/image/a") == before


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("source", ["./build", "-"])
def test_nothing_is_uploaded_while_a_running_head_has_the_file(heads: list[StoreHead], source: str) -> None:
    one, two, _ = heads
    name = run(one, "images add a ./build")["content"]["filename"]
    again = run(two, f"images add a {source}")
    assert not again["changed"]
    assert not (two.root / name).exists()
    run(two, again["warnings"][0].partition("cw-headctl ")[2])
    assert (two.root / name).read_bytes() == GOOD


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("is_read", [False, True])
def test_a_registered_file_that_may_be_a_new_build_stays(heads: list[StoreHead], *, is_read: bool) -> None:
    one = heads[0]
    path = one.root / "site.img"
    path.write_bytes(GOOD)
    run(one, f"images add a {path}")
    path.write_bytes(b"\0a new build")
    if is_read:
        one.work()
    assert not run(one, "images add a ./build")["changed"]
    assert path.read_bytes() == b"\0a new build"
