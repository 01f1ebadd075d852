"""The commands in errors and findings run as printed."""

import ast
import asyncio

import pytest

from agent.base.text.advice import new_token_command
from tests.faults.advice import try_command
from tests.support.agents.local_head import LocalHead
from tests.support.ctl.running import ROOT


def list_fixed_commands():
    """Return each command of the source whose words are all constants."""
    programs = {"ctl": ("cw-headctl",), "command": ()}
    sources = (path.read_text() for path in (ROOT / "agent").rglob("*.py"))
    return {
        (*programs[node.func.id], *(word.value for word in node.args))
        for source in sources
        if "agent.base.text.advice" in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") in programs
        if all(isinstance(word, ast.Constant) for word in node.args)
    }


@pytest.mark.release
async def test_each_fixed_command_of_the_source(site):
    head = await site.start()
    new_token = [word.replace("DURATION", "30d") for word in new_token_command().words]  # The reader chooses it.
    commands = [new_token, *sorted(list_fixed_commands())]
    assert len(commands) > 50
    for words in commands:
        await asyncio.to_thread(try_command, head.daemon.unix, words)
    for wrong in (["token"], ["logs", "--priority", "severe"]):
        with pytest.raises(AssertionError):
            await asyncio.to_thread(try_command, head.daemon.unix, ["cw-headctl", *wrong])


async def test_a_refused_removal_tells_an_http_client_how_to_confirm(tmp_path):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0.0)
    (head.store / "old.iso").write_bytes(bytes(100))
    async with head.built(), head.serving(tasks=[]):
        assert "?force=1" in (await head.answer("DELETE", "/head/files/unused", status=409))["reason"]
        assert await head.data("DELETE", "/head/files/unused?force=1")
