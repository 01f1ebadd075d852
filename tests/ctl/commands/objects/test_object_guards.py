"""`images add`, `set` and `rm` leave frozen objects alone, and overwrite nothing that they have not read."""

from pathlib import Path
from urllib.parse import urlencode

import pytest

from agent.ctl.display.errors import ExitStatus
from agent.images.wire import FileInStore
from tests.support.ctl.running import ctl
from tests.support.ctl.scripted_agent import Answers, Request, Script, in_turn, ok, refused, restarting, scripted

UID = "a" * 32
PATCH = f"PATCH /image/{UID}"


def image(**fields: object) -> Answers:
    found = ok({UID: {"name": "a", "description": "old", **fields}}, etag='"7"')
    return {"GET /images": found, "GET /image/a": found, "GET /images/usage": ok([])}


def in_store(directory: Path) -> Answers:
    path = directory / "a.img"
    path.write_bytes(b"hsqs")
    found = FileInStore(path.name, str(path), path.stat().st_ino, 4, "2026-11-24T00:00:00.000Z")
    return {f"GET /head/files/stat?{urlencode({'filename': path})}": ok(found)}


def changes(agent: Script) -> list[Request]:
    return [one for one in agent.requests if not one.route.startswith("GET")]


@pytest.mark.parametrize("command", ["set a --description new", "rm a --yes"])
def test_a_frozen_image_is_refused_with_the_command_that_allows_changes(tmp_path: Path, command: str) -> None:
    with scripted(tmp_path, image(frozen=True)) as agent:
        done = ctl(agent.socket, "images", *command.split())
    assert (done.returncode, changes(agent)) == (ExitStatus.FAILED, [])
    assert "it is frozen. To allow changes" in done.stderr


def test_a_failed_change_freezes_again_only_the_revision_that_it_has_unfrozen(tmp_path: Path) -> None:
    unfrozen = ok({UID: {"name": "a"}}, etag='"8"')
    answers = {**image(frozen=True), PATCH: in_turn(unfrozen, refused(400, "no"), unfrozen)}
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "images", "set", "a", "--no-frozen", "--description", "new").returncode
    last = changes(agent)[-1]
    assert (last.body, last.if_match) == ({"frozen": True}, '"8"')


def test_a_change_without_no_frozen_never_unfreezes(tmp_path: Path) -> None:
    answers = {**image(frozen=True), **in_store(tmp_path), PATCH: refused(409, "this object is frozen")}
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "images", "add", "a", str(tmp_path / "a.img")).returncode == ExitStatus.FAILED
    assert [list(one.body) for one in changes(agent)] == [["content"]]


def test_add_does_not_change_an_image_that_differs(tmp_path: Path) -> None:
    with scripted(tmp_path, {**image(), **in_store(tmp_path)}) as agent:
        done = ctl(agent.socket, "images", "add", "a", str(tmp_path / "a.img"), "--description", "new")
    assert (done.returncode, changes(agent)) == (ExitStatus.FAILED, [])
    assert "it exists, and differs in: description" in done.stderr


def test_add_completes_only_the_revision_that_lacks_the_file(tmp_path: Path) -> None:
    with scripted(tmp_path, {**image(), **in_store(tmp_path), PATCH: refused(412, "it has changed")}) as agent:
        assert ctl(agent.socket, "images", "add", "a", str(tmp_path / "a.img")).returncode == ExitStatus.FAILED
    assert [one.if_match for one in changes(agent)] == ['"7"']


def test_add_uploads_only_into_the_revision_that_lacks_the_file(tmp_path: Path) -> None:
    answers = {
        **image(),
        **dict.fromkeys(in_store(tmp_path), ok(None)),  # The file is not in the store.
        "GET /head/peerurl": restarting(),
        f"{PATCH}/upload": refused(412, "it has changed"),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "images", "add", "a", str(tmp_path / "a.img")).returncode
    assert [(one.route, one.if_match) for one in changes(agent)] == [(f"{PATCH}/upload", '"7"')]
