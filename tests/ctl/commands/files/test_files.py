"""cw-headctl files against a scripted agent."""

import json
from pathlib import Path

import pytest
from msgspec import to_builtins
from msgspec.json import encode
from msgspec.structs import replace

from agent.base.text import advice
from agent.ctl.display.errors import ExitStatus
from agent.files.disk.permission_problems import tree_access_commands
from agent.files.unused.exposed_files import add_undo
from agent.files.wire import FileReferrer, KeptFile, StoredFile, TrashEntry, UnreadText, UnwritableTree
from tests.support.ctl.running import ONE, ctl, files, trash
from tests.support.ctl.scripted_agent import Answers, ok, scripted
from tests.support.ctl.terminal import on_screen

FILE = StoredFile("x.iso", "ISO 9660", 3 * 2**20, "-", "unreferenced")
TRASHED = TrashEntry("x.iso", "00", 2048, "-")
PLAN, REMOVAL = "DELETE /head/files/unused?dry_run=1", "POST /head/files/remove"


def chmod(mode: str, path: str) -> advice.Command:
    return advice.command("chmod", mode, path)


def test_a_thousand_kept_files_leave_the_list_readable(tmp_path: Path) -> None:
    kept = [KeptFile(f"young{n}", "is only 5 s old") for n in range(1000)]
    kept.append(KeptFile.of("old/a.iso", advice.Message(t"old is not writable. Run: {chmod('g+w', 'old')}")))
    skipped = [KeptFile.of("secret", advice.Message(t"is not readable. Run: {chmod('g+rx', 'secret')}"))]
    answer = files([FILE], kept, kept_total=3000, skipped=skipped)
    with scripted(tmp_path, {"GET /head/files/unused": answer}) as agent:
        lines = ctl(agent.socket, "files", "unused").stdout.splitlines()
        data = json.loads(ctl(agent.socket, "files", "unused", "--json").stdout)
    assert lines[2] == "1 file, 3.0 MiB. To remove: cw-headctl files rm"
    assert lines[3] == "Kept old/a.iso: old is not writable. Run: chmod g+w old"
    assert lines[23:] == [
        "Kept 2980 more. To list them: cw-headctl files unused --json",
        "Not scanned: secret: is not readable. Run: chmod g+rx secret",
    ]
    assert data == json.loads(encode({"unused": [FILE], "kept": kept, "skipped": skipped, "changed": False}))


def test_a_suspicious_removal_needs_force(tmp_path: Path) -> None:
    doubt = "4 of 5 files would go: is this the right database?"
    with scripted(tmp_path, {PLAN: files([FILE], refused=doubt)}) as agent:
        refused = ctl(agent.socket, "files", "rm", "--yes")
        plan = ctl(agent.socket, "files", "rm", "--dry-run", "--json")
    assert refused.returncode == ExitStatus.FAILED
    assert f"cannot remove the unused files: {doubt} To see the files, add --dry-run" in refused.stderr
    assert json.loads(plan.stdout) == {"removed": [to_builtins(FILE)], "kept": [], "refused": doubt, "changed": False}
    assert agent.routes == [PLAN] * 2


@pytest.mark.parametrize(("filename", "status"), [("x.iso", ExitStatus.DEGRADED), ("rescue.iso", ExitStatus.OK)])
def test_a_removal_is_degraded_if_a_planned_file_stays(tmp_path: Path, filename: str, status: int) -> None:
    kept = [KeptFile(filename, "is in use")]
    with scripted(tmp_path, {PLAN: files([FILE]), REMOVAL: files([], kept)}) as agent:
        done = ctl(agent.socket, "files", "rm", "--yes")
    assert done.returncode == status
    assert f"Kept {filename}: is in use" in done.stdout


def test_missing_files_hint_at_an_unmounted_store(tmp_path: Path) -> None:
    reference = {"filename": "a.squashfs", "kind": "image", "uid": ONE, "name": "compute", "field": "content.filename"}
    meta = {"referenced": 1, "missing": 1, "missing_everywhere": 0, "incomplete": 0, "missing_objects": []}
    answer = ok([reference | {"found": None}], meta=meta)
    with scripted(tmp_path, {"GET /head/files/missing": answer}) as agent:
        done = ctl(agent.socket, "files", "missing")
    assert done.returncode == ExitStatus.DEGRADED
    assert done.stdout.splitlines()[1].split() == ["a.squashfs", "image", "compute", "content.filename"]
    assert "Run: findmnt" in done.stdout


def test_the_trash_is_emptied_and_kept_files_are_named(tmp_path: Path) -> None:
    kept = [KeptFile("y.iso", "an object refers to it")]
    answers: Answers = {
        "GET /head/files/trash": trash([TRASHED]),
        "POST /head/files/empty-trash": ok([], kept=kept),
        "POST /head/files/empty-trash?force=1": ok([TRASHED], kept=[]),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "files", "empty-trash", "--yes")
        forced = ctl(agent.socket, "files", "empty-trash", "--yes", "--force")
    assert "Not removed: y.iso: an object refers to it" in done.stdout
    assert forced.stdout == "Deleted permanently: 1 file, 2.0 KiB.\n"


@pytest.mark.uid0
def test_an_empty_kind_of_the_platform_is_confirmed(tmp_path: Path) -> None:
    with scripted(tmp_path, {"POST /head/files/accept-empty": ok("repos")}) as agent:
        done = ctl(agent.socket, "files", "accept-empty", "repos")
    assert "no repos of the platform refer to a file" in done.stdout
    assert agent.requests[0].body == {"kind": "repos"}


@pytest.mark.parametrize("name", ["old.", "old,", "-old:", "a `b`."])
def test_the_command_that_restores_a_file_is_whole_at_a_terminal(tmp_path: Path, name: str) -> None:
    answer = files([replace(FILE, filename=name)])
    with scripted(tmp_path, {PLAN: answer, REMOVAL: answer}) as agent:
        lines = on_screen(agent.socket, "files", "rm", "--yes")
    restore = advice.ctl("files", "restore", *advice.operands(name))
    assert any(line.endswith(str(restore)) for line in lines), lines


def test_the_command_in_the_reason_of_a_kept_file_has_its_own_line(tmp_path: Path) -> None:
    make_mutable = advice.command("chattr", "-i", "old.")
    reason = advice.Message(t"is immutable. Run: {make_mutable}")
    with scripted(tmp_path, {"GET /head/files/unused": files([], [KeptFile.of("old.", reason)])}) as agent:
        assert on_screen(agent.socket, "files")[-1].strip() == "chattr -i old."


def test_a_terminal_gets_one_line_for_an_unwritable_tree_and_a_pipe_its_rows(tmp_path: Path) -> None:
    kept = [KeptFile(f"el7/{n}.rpm", "is in a closed directory", unwritable=True) for n in range(1000)]
    trees = [UnwritableTree("iso", 1, 30 * 2**20), UnwritableTree("el7", 1040, 2**20)]
    answer = files([], [KeptFile("new", "is young"), *kept], kept_total=1042, unwritable=trees)
    with scripted(tmp_path, {"GET /head/files/unused": answer, PLAN: answer}) as agent:
        for command in ("unused", "rm"):
            assert [line for line in on_screen(agent.socket, "files", command) if line.startswith("Kept")] == [
                "Kept 1 file below iso/, 30.0 MiB: not writable for the agent",
                "Kept 1040 files below el7/, 1.0 MiB: not writable for the agent",
                "Kept new:",
            ]
        assert "Kept el7/0.rpm: is in a closed directory" in ctl(agent.socket, "files", "unused").stdout


@pytest.mark.parametrize("name", ["el7", "caf\udce9"])
@pytest.mark.parametrize("count", [1, 2], ids=["without undo", "with undo"])
def test_the_commands_for_a_tree_stay_on_one_line(tmp_path: Path, name: str, count: int) -> None:
    grant, undo = tree_access_commands([f"/srv/store/{name}"], 0)
    reason = advice.Message(t"Run it: {grant}")
    answer = files([], [], access=[KeptFile.of("el7", add_undo(reason, undo) if count == 2 else reason)])
    with scripted(tmp_path, {f"{REMOVAL}?dry_run=1&recursive=1": answer}) as agent:
        lines = map(str.strip, on_screen(agent.socket, "files", "rm", "--recursive", "el7"))
    assert [line for line in lines if line.startswith("find ")] == [str(grant), str(undo)][:count]


def test_a_terminal_gets_the_trash_to_empty_by_directory(tmp_path: Path) -> None:
    mirror = [replace(TRASHED, filename=f"mirrors/el7/{n % 2}/{n}.rpm") for n in range(30)]
    answer = trash([*mirror, TRASHED, replace(TRASHED, filename="iso/y.iso")])
    with scripted(tmp_path, {"GET /head/files/trash": answer}) as agent:
        rows = on_screen(agent.socket, "files", "empty-trash", "--dry-run")[1:4]
        piped = ctl(agent.socket, "files", "empty-trash", "--dry-run").stdout
    assert [row.split("  ")[0] for row in rows] == ["mirrors/el7/ (30 files)", "x.iso", "iso/y.iso"]
    assert ("60.0 KiB" in rows[0], piped.count(".rpm")) == (True, 30)


@pytest.mark.parametrize("words", [("unused",), ("rm",), ("rm", "0.iso"), ("rm", "--recursive", "iso")])
def test_a_terminal_gets_a_shared_remedy_and_the_private_files_once(tmp_path: Path, words: tuple[str, ...]) -> None:
    kept = [KeptFile.of(f"{n}.iso", advice.Message(t"closed. Run: {chmod('g+w', '/s')}")) for n in range(9)]
    kept += [KeptFile(f"etc/{n}", "is private", private=True) for n in range(6)]
    requests = ("GET /head/files/unused", PLAN, f"{REMOVAL}?dry_run=1", f"{REMOVAL}?dry_run=1&recursive=1")
    with scripted(tmp_path, dict.fromkeys(requests, files([], kept, private_total=6))) as agent:
        screen = "\n".join(on_screen(agent.socket, "files", *words, columns=200))
        piped = ctl(agent.socket, "files", *words).stdout
    assert (screen.count("chmod"), "0.iso, 1.iso, 2.iso and 6 more" in screen) == (1, True)
    assert (screen.count("etc/"), "6 files" in screen, "Only root" in screen) == (1, True, True)
    assert "To list them" not in screen
    assert (piped.count("chmod"), piped.count("etc/")) == (9, 6)


def test_a_plan_counts_the_unread_files_that_it_does_not_name(tmp_path: Path) -> None:
    unread = [UnreadText(f"/srv/tftp/{n}", "unreadable") for n in range(1000)]
    with scripted(tmp_path, {PLAN: files([FILE], unread=unread, unread_total=1500)}) as agent:
        shown = ctl(agent.socket, "files", "rm", operator=lambda: "n").stderr.partition("Continue?")[0]
    assert (shown.count("/srv/tftp/"), "1480 more" in shown) == (20, True)


def test_a_terminal_shortens_equal_references(tmp_path: Path) -> None:
    names = [*(f"/srv/tftp/node{n}/menu" for n in range(2000)), "/etc/fstab"]
    answer = ok([FileReferrer("x.iso", "host file", "", name, "line 2", guess=True) for name in names])
    with scripted(tmp_path, {"GET /head/files/references": answer}) as agent:
        screen = "\n".join(on_screen(agent.socket, "files", "references"))
        assert ctl(agent.socket, "files", "references").stdout.count("x.iso") == len(names)
    assert (screen.count("/menu"), "1997 more" in screen, "/etc/fstab" in screen) == (3, True, True)
