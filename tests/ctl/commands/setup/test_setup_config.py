"""What `cw-headctl setup` asks and keeps when it changes a configuration. Nothing here changes the machine."""

import io
import os
from pathlib import Path

import pytest

from agent.config import load
from agent.ctl.commands.config.generated_files import replace_file
from agent.ctl.commands.setup.config_draft import _edit_config
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError
from agent.ctl.display.interaction import Display
from tests.support.ctl.running import ONE, TWO


def edit(directory: Path, *, yes: bool = False, **options: str) -> str:
    unset = dict.fromkeys(("uid", "store", "boot", "services", "platform_url"))
    text = f"[head]\nuid = {ONE}\n[state]\ndirectory = {directory}\n[services]\npatterns = httpd\n"
    return _edit_config(
        Arguments(yes=yes, display=Display(assume_yes=yes), **unset | options), directory / "head-agent.ini", text, {}
    )[0]


@pytest.fixture(autouse=True)
def _no_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO())


def test_a_head_keeps_its_uid(tmp_path: Path) -> None:
    with pytest.raises(CliError, match="a head keeps its uid"):
        edit(tmp_path, yes=True, uid=TWO)


def test_a_value_is_replaced_only_with_consent(tmp_path: Path) -> None:
    with pytest.raises(CliError, match="add --yes"):
        edit(tmp_path, services="nginx")
    assert "patterns = nginx" in edit(tmp_path, yes=True, services="nginx")


def test_a_replaced_file_keeps_its_mode_and_the_link_to_it(tmp_path: Path) -> None:
    real, link = tmp_path / "real.ini", tmp_path / "link.ini"
    real.touch(0o600)
    link.symlink_to(real)
    replace_file(link, "new")
    assert (link.is_symlink(), real.read_text(), real.stat().st_mode & 0o777) == (True, "new", 0o600)


@pytest.mark.uid0
def test_a_replaced_file_keeps_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "head-agent.ini"
    path.touch()
    os.chown(path, 1234, 5678)
    replace_file(path, "new")
    assert (path.stat().st_uid, path.stat().st_gid) == (1234, 5678)


SECRET = "5ec2e7" * 5 + "00"
OTHER_KEYS = (
    f"[app:main]\nserver.uid = {TWO}\nlocal_files.path = /srv/theirs\nauth.secret = {SECRET}\nlog = /var/log/x\n"
)


class Keyboard(io.StringIO):
    def isatty(self):
        return True


def edit_beside(directory, base_ini, **options):
    """Return the configuration of a new head beside this base.ini."""
    (directory / "base.ini").write_text(base_ini)
    unset = dict.fromkeys(("yes", "uid", "store", "boot", "services", "platform_url"))
    path = directory / "head-agent.ini"
    arguments = Arguments(display=Display(assume_yes=options.get("yes", False)), **unset | options)
    text, auto = _edit_config(arguments, path, f"[head]\nbase_ini = {directory}/base.ini", {})
    return load(path, {}, text, auto)


@pytest.mark.parametrize(("stdin", "yes"), [(io.StringIO, False), (Keyboard, True)])
def test_a_script_is_warned_of_other_keys_and_sees_no_value(tmp_path, monkeypatch, capsys, stdin, yes):
    monkeypatch.setattr("sys.stdin", stdin("server.uid\n"))
    config = edit_beside(tmp_path, OTHER_KEYS, yes=yes)
    said = capsys.readouterr().err
    assert config.head.uid != TWO
    for words in ("no head.uid", "no storage.path", ": server.uid\n", ": local_files.path\n", "base_ini_uid_key"):
        assert words in said
    assert not [value for value in (TWO, SECRET, "/srv/theirs", "/var/log/x") if value in said]


@pytest.mark.parametrize("typed", ["server.uid\nlocal_files.path\n", f"{TWO}\n/srv/theirs\n"])
def test_a_terminal_is_asked_for_the_keys_or_their_values(tmp_path, monkeypatch, typed):
    monkeypatch.setattr("sys.stdin", Keyboard(typed))
    config = edit_beside(tmp_path, OTHER_KEYS)
    assert (config.head.uid, config.files.root, config.store_from_platform) == (TWO, Path("/srv/theirs"), True)


def test_a_key_without_a_uid_is_refused_without_its_value(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.stdin", Keyboard("log\n"))
    with pytest.raises(CliError, match=r"^cannot use 'log'[^/]*$"):
        edit_beside(tmp_path, OTHER_KEYS)


def test_known_values_cause_no_warning(tmp_path, capsys):
    edit_beside(tmp_path, OTHER_KEYS, uid=ONE, store="/srv/ours")
    edit_beside(tmp_path, f"{OTHER_KEYS}head.uid = {ONE}\nstorage.path = /srv/theirs\n")
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(("has_run_as", "uid"), [(ONE, ONE), ("", TWO), (TWO, TWO)])
def test_a_chosen_uid_wins_over_a_later_platform_only_on_the_head_that_has_it(tmp_path, has_run_as, uid):
    (tmp_path / "base.ini").write_text(f"head.uid = {TWO}\n")
    (tmp_path / "uid").write_text(has_run_as)
    text = f"[head]\nbase_ini = {tmp_path}/base.ini\n[state]\ndirectory = {tmp_path}\n"
    assert load(tmp_path / "head-agent.ini", {}, text, {"head.uid": ONE}).head.uid == uid
