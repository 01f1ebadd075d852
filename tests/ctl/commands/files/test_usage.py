"""The commands that `files usage DIR` prints."""

from agent.files.wire import DirectoryUsage, UsageEntry
from tests.support.ctl.running import THREE_HEADS, TWO, heads_answer
from tests.support.ctl.scripted_agent import ok, scripted
from tests.support.ctl.terminal import on_screen


def test_each_command_keeps_the_head(tmp_path):
    sizes = {"files": 3, "size": 3, "needed": 1, "guessed": 1, "unused": 1, "other": 0}
    top, iso = (UsageEntry(name=name, is_directory=True, reason="", other_reason="", **sizes) for name in (".", "iso"))
    usage = DirectoryUsage(
        total=top, entries=[iso], entries_total=1, has_unused_images=True, trash=1, unmeasured=[], unasked=[]
    )
    answers = {"GET /heads": heads_answer(THREE_HEADS), "GET /head/files/usage/entries?directory=.": ok(usage)}
    with scripted(tmp_path, answers) as agent:
        lines = on_screen(agent.socket, "--head", TWO, "files", "usage", ".", columns=160)
    assert ["--head" in line for line in lines if "cw-headctl" in line and " files " in line] == [True] * 5
    assert any("unused images (on " in line for line in lines)
