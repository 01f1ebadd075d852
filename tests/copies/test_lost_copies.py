"""What the random histories have found, each in its shortest form."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.images.objects.record_collections import object_records
from agent.records.record import Kind
from tests.copies.three_heads import StoreHead, three_heads
from tests.support.heads.head import wait_for

GOOD, BAD, NEW = b"\0good", b"\0evil", b"\0new"


@pytest.fixture
def heads(tmp_path: Path) -> Iterator[list[StoreHead]]:
    with three_heads(tmp_path) as heads:
        yield heads


def upload(head: StoreHead, content: bytes, *words: str) -> Path:
    (file := head.root.with_name("upload")).write_bytes(content)
    return head.root / json.loads(head.ctl("images", *words, file, "--json").stdout)["content"]["filename"]


@pytest.mark.release
def test_a_damaged_copy_on_another_head_is_no_copy(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    path = upload(one, GOOD, "add", "compute")
    path.write_bytes(BAD)
    one.work()
    assert "Missing on every head: 1." in two.ctl("files", "missing").stdout
    assert b'files_missing{state="everywhere"} 1' in two.get("/metrics")[1]
    here = one.ctl("files", "missing")
    assert (here.returncode, f"Damaged: {path.name}." in here.stdout) == (3, True)


@pytest.mark.release
@pytest.mark.parametrize("is_in_trash_meanwhile", [False, True])
def test_to_go_back_to_a_changed_file_is_a_warning(heads: list[StoreHead], *, is_in_trash_meanwhile: bool) -> None:
    head, path = heads[0], heads[0].root / "old.img"
    path.write_bytes(GOOD)
    head.ctl("images", "add", "compute", path)
    head.work()
    path.write_bytes(BAD)
    assert head.ctl("files", "verify").returncode == 3
    upload(head, NEW, "set", "compute", "--content")
    if is_in_trash_meanwhile:
        head.ctl("files", "rm", "--yes", "--force")
        head.work()
        head.ctl("files", "restore", path.name)
    head.stop()
    head.start()
    (warning,) = json.loads(head.ctl("images", "set", "compute", "--content", path, "--json").stdout)["warnings"]
    assert warning.startswith("old.img has a new checksum. It had sha256:")


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("has_other_name", [False, True])
def test_the_trash_keeps_what_can_repair_a_copy(heads: list[StoreHead], *, has_other_name: bool) -> None:
    head = heads[0]
    path = upload(head, GOOD, "add", "compute")
    spare = head.root / ".trash/0001" / path.name.replace("compute", "former" if has_other_name else "compute")
    spare.parent.mkdir(parents=True, exist_ok=True)
    spare.write_bytes(GOOD)
    path.write_bytes(BAD)
    head.ctl("files", "empty-trash", "--yes")
    assert spare.exists()
    (finding,) = wait_for(  # A report waits only a moment for the reading of a changed file.
        lambda: [one for one in head.ask("/head/doctor")["data"]["findings"] if one["cause"] == "file-damaged"],
        "the finding",
    )
    assert "cw-headctl files sync" in finding["todo"]
    assert head.ctl("files", "sync", "--yes").returncode == 0
    head.ctl("files", "empty-trash", "--yes")
    assert (path.read_bytes(), head.ask("/head/files/trash")["data"]) == (GOOD, [])


@pytest.mark.release
def test_the_undo_of_a_prune_names_a_damaged_file(heads: list[StoreHead]) -> None:
    head = heads[0]
    path = upload(head, GOOD, "add", "compute")
    prune = json.loads(head.ctl("images", "prune", "--older-than", "0s", "--yes", "--json").stdout)["prune"]
    path.write_bytes(BAD)
    head.run(head.copies.own.read(path.name))
    done = head.ctl("images", "restore", prune, "--json")
    assert (done.returncode, json.loads(done.stdout)["missing"]) == (3, [path.name])


def register(head: StoreHead, name: str, filename: str, content: bytes | None) -> None:
    """Write an image without the checks of the API, as an earlier release did."""
    chksum = f"sha256:{hashlib.sha256(content).hexdigest()}" if content else None
    images = object_records(head.records)[Kind.IMAGE]
    head.run(images.create({"name": name, "content": {"filename": filename, "chksum": chksum}}))


@pytest.mark.parametrize("recorded", [None, GOOD])
@pytest.mark.release
def test_a_file_behind_a_link_is_neither_missing_nor_a_failure(
    heads: list[StoreHead], tmp_path: Path, recorded: bytes | None
) -> None:
    one, two, _ = heads
    (tmp_path / "isos").mkdir()
    (tmp_path / "isos/rocky.iso").write_bytes(GOOD)
    for head in heads:
        (head.root / "isos").symlink_to(tmp_path / "isos")
    register(one, "linked", "isos/rocky.iso", recorded)
    for words in ("files verify", "files missing", "files sync", "status", "images", "images set linked --wait"):
        done = one.ctl(*words.split())
        assert (done.returncode, "missing" in done.stdout) == (0, False), done
    assert one.ctl("files", "verify").stdout == "1 file: 1 outside the store.\n"
    assert b'files_copies{state="missing"} 0' in one.get("/metrics")[1]
    assert one.get("/image/linked/content")[0] == 404

    (two.root / "isos").unlink()
    (finding,) = [found for found in two.ask("/head/doctor")["data"]["findings"] if found["cause"]]
    assert (finding["level"], finding["command"]) == ("warning", None), "no head sends it"
    assert two.ctl("files", "sync").returncode == 3
    assert not (two.root / "isos/rocky.iso").exists()

    def as_token() -> object:
        return one.run(one.copies.surveyor.survey()).without_outside().of("isos/rocky.iso")

    before = as_token()
    (tmp_path / "isos/rocky.iso").unlink()
    assert as_token() == before
    assert [one.ctl("files", word).returncode for word in ("verify", "missing")] == [3, 3]
    for words in ("bootconfigs add node --image linked", "bootconfigs rm node --yes"):  # Now a prune may take it.
        assert one.ctl(*words.split()).returncode == 0
    prune = json.loads(one.ctl("images", "prune", "--older-than", "0s", "--yes", "--json").stdout)["prune"]
    assert json.loads(one.ctl("images", "restore", prune, "--json").stdout)["missing"] == []


@pytest.mark.release
@pytest.mark.parametrize("is_still_named", [True, False])
def test_an_upload_that_was_registered_as_changed_gets_a_second_object(
    heads: list[StoreHead], *, is_still_named: bool
) -> None:
    head = heads[0]
    path = upload(head, GOOD, "add", "original")
    head.ctl("images", "rm", "original", "--yes")
    path.write_bytes(NEW)
    register(head, "patched", path.name, NEW)
    assert head.ctl("files", "verify").stdout == "1 file: 1 intact.\n"
    if not is_still_named:
        head.ctl("images", "rm", "patched", "--yes")
    second = head.ctl("images", "add", "second", path, "--json")
    assert second.returncode == 0, second
    assert json.loads(second.stdout)["content"]["filename"] == path.name
    path.write_bytes(BAD)
    assert head.ctl("images", "add", "third", path).returncode == 1


@pytest.mark.release
def test_the_size_of_a_file_in_the_store_is_shown_without_a_recorded_one(heads: list[StoreHead]) -> None:
    head = heads[0]
    (head.root / "vmlinuz").write_bytes(bytes(2048))
    fields = {"name": "node", "kernel": {"filename": "vmlinuz"}, "initramfs": {"filename": "gone"}}
    head.run(object_records(head.records)[Kind.BOOTCONFIG].create(fields))
    for words in (["ls"], ["show", "node"]):
        shown = head.ctl("bootconfigs", *words).stdout
        assert (shown.count("2.0 KiB"), shown.count("unknown")) == (1, 1), shown


@pytest.mark.release
def test_an_upload_that_is_patched_in_the_store_can_be_registered_again(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    path = upload(one, GOOD, "add", "compute")
    one.ctl("images", "add", "twin", path.name)
    two.work()
    path.write_bytes(NEW)
    refused = one.ctl("images", "add", "second", path.name)
    assert (refused.returncode, "upload a copy" in refused.stderr) == (1, True), "it may be damage"

    warnings = one.ctl("images", "set", "compute", "--content", path.name, "--json")
    assert warnings.returncode == 0, warnings
    assert "also named by image twin" in warnings.stdout
    assert "copies with that one now count as damaged" in warnings.stdout
    assert one.ctl("images", "set", "twin", "--content", path.name).returncode == 0
    assert one.ctl("images", "add", "second", path.name).returncode == 0
    assert one.ctl("files", "verify").stdout == "1 file: 1 intact.\n"

    two.work()
    assert (two.root / path.name).read_bytes() == GOOD, "no head repairs a copy by itself"
    for head in heads:
        assert head.ctl("files", "sync", "--yes").returncode == 0
        assert head.get("/image/second/content") == (200, NEW)


@pytest.mark.release
def test_the_sole_files_do_not_tell_whether_a_file_outside_a_store_exists(
    heads: list[StoreHead], tmp_path: Path
) -> None:
    one, two, _ = heads
    (two.root / "rocky.iso").write_bytes(GOOD)
    (one.root / "rocky.iso").symlink_to(tmp_path / "rocky.iso")
    (one.root / "other.iso").symlink_to(tmp_path / "rocky.iso")
    register(one, "rocky", "rocky.iso", None)
    register(one, "other", "other.iso", None)

    def list_sole() -> list[list[str]]:
        return [one.ask(f"/head/{head.uid}/sole-files")["data"][head.uid]["files"] for head in (one, two)]

    assert list_sole() == [[], ["rocky.iso"]]
    (tmp_path / "rocky.iso").write_bytes(GOOD)
    assert list_sole() == [[], ["rocky.iso"]]
