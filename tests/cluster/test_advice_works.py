"""Runs the commands that `status` and refusals recommend, in the state in which they are printed."""

import contextlib
import re
import shlex
import signal

import pytest

from tests.support.agents.cluster_heads import LONG, cluster_heads, form_cluster
from tests.support.waiting import eventually, wait_for

pytestmark = [pytest.mark.release, pytest.mark.timeout(240)]

REFUSED_ALWAYS = ["heads evict {own} --yes"]
REFUSED_WITH_QUORUM = ["leave --yes", "database recover --yes"]
REFUSED_WITHOUT_QUORUM = [
    "heads evict {other} --yes",
    "heads evict --down --yes",
    "heads maintenance {other} --for 1h",
    "token --lifespan 1h --permissions HeadsRead",
    "token --join",
    "database clean --yes",
    "images prune --older-than 1d --yes",
    "repos add rocky",
    "ca rotate --yes",
]
QUESTIONS = {"status", "doctor", "database backups", "database restore --help"}
ABOUT_THE_MACHINE = {"config apply"}
"""These agents are not installed."""
STATES = {  # The heads, the dead ones, the commands that are refused, and the ways out.
    "one head": (1, 0, REFUSED_WITH_QUORUM, []),
    "one of two": (2, 1, [*REFUSED_WITHOUT_QUORUM, "leave --yes"], ["database recover", "heads evict --down --force"]),
    "one of three": (3, 2, [*REFUSED_WITHOUT_QUORUM, "leave --yes"], ["database recover"]),
    "two of three": (3, 1, REFUSED_WITH_QUORUM, ["heads evict {other}", "heads evict --down"]),
    "removed": (2, 0, REFUSED_WITHOUT_QUORUM, ["leave", "token --join"]),
}


async def causes(head):
    return {finding["cause"] for finding in (await head.data("GET", "/head/doctor"))["findings"]}


@contextlib.asynccontextmanager
async def heads_in(state, directory):
    count, dead, _, _ = STATES[state]
    async with cluster_heads(directory, count) as heads:
        own = heads[0]
        if count > 1:
            await form_cluster(*heads)
        own.set("files", min_age=0.01)
        (own.store / "old.iso").write_bytes(bytes(10))
        await own.data("POST", "/images", {"name": "old"})
        for head in heads[count - dead :]:
            head.stop()
            await head.etcd.end(signal.SIGKILL)
        if state == "removed":
            await heads[1].data("DELETE", f"/head/{own.uid}")
            await wait_for(lambda: own.agent.database.etcd.eviction.is_shut_out, seconds=LONG)
            await wait_for(lambda: own.state_of(heads[1]) == "unknown", seconds=LONG)
        if state not in ("one head", "two of three"):
            await wait_for(lambda: not own.records.has_quorum, seconds=LONG)
        if dead:
            cause = "head-down" if dead == 1 else "head-not-up"
            await eventually(lambda: causes(own), lambda found: cause in found, seconds=LONG)
        yield own, heads[-1]


@pytest.mark.parametrize(
    ("state", "way_out"), [(state, way) for state, row in STATES.items() for way in row[3] or [""]]
)
async def test_each_recommended_command_works(tmp_path, state, way_out):
    _, _, refused, ways_out = STATES[state]
    async with heads_in(state, tmp_path) as (own, other):

        def fill(line):
            return line.format(own=own.uid, other=other.uid)

        printed = ""
        for line in ["status", "heads down", *REFUSED_ALWAYS, *refused]:
            done = await own.ctl(*fill(line).split())
            assert done.returncode or line in ("status", "heads down"), line
            printed += done.stdout + done.stderr
        advised = {line.strip() for line in re.findall(r"cw-headctl ([-\w ]+)", printed)} - ABOUT_THE_MACHINE
        assert advised - QUESTIONS == set(map(fill, ways_out)), printed
        assert not re.search("wait for the verdict|no answer from this head|restart the agent", printed), printed
        assert ("No head is down" in printed) == (state == "one head")
        assert f"{own.uid} (no answer)" not in printed
        for line in advised & QUESTIONS:
            assert (await own.ctl(*line.split())).returncode in (0, 3), line

        for line in ("files unused", "images ls --unused"):
            for command in re.findall("cw-headctl (.*)", (await own.ctl(*line.split())).stdout):
                force = ["--force"] if command == "files rm" else []  # It is the only file of the store.
                done = await own.ctl(*command.split(), *force, "--yes")
                assert done.returncode in (0, 3), done

        if way_out == "token --join":
            join = (await other.ctl(*way_out.split())).stdout.splitlines()[-1]
            _, token, _, _, *words = shlex.split(join)  # echo TOKEN | cw-headctl join ...
            (tmp_path / "token").write_text(token)
            done = await own.ctl(*(str(tmp_path / "token") if word == "-" else word for word in words))
            assert done.returncode == 0, done
        elif way_out:
            done = await own.ctl(*fill(way_out).split(), "--yes")
            assert done.returncode == 0, done
        await eventually(lambda: own.ctl("repos", "add", "alma"), lambda done: done.returncode == 0, seconds=LONG)


async def test_the_advice_for_a_head_with_objects_keeps_them_and_those_of_the_cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with cluster_heads(tmp_path, 2) as (first, joining):
        await first.form()
        for head, name in ((first, "shared"), (joining, "own")):
            (tmp_path / name).write_text(name)
            assert (await head.ctl("images", "add", name, f"./{name}")).returncode == 0
        (own_file,) = joining.store.glob("own.*")
        _, token, _, _, *words = shlex.split((await first.ctl("token", "--join")).stdout.splitlines()[-1])
        (tmp_path / "token").write_text(token)
        join = ["token" if word == "-" else word for word in words]
        save, preview, load = map(str.split, re.findall("`cw-headctl (.*?)`", (await joining.ctl(*join)).stderr))

        for line in (save, [*join, "--force"]):
            done = await joining.ctl(*line)
            assert done.returncode == 0, done
        await first.wait_for_voters(first, joining)
        joining.set("files", min_age=0.01)  # A timer cleans up before the load.
        await eventually(
            lambda: joining.ctl("files", "rm", "--force", "--yes"), lambda done: "Files of the site" in done.stderr
        )
        assert own_file.exists()
        assert "1 to add, 0 to change, 0 the same, 1 only here and kept" in (await joining.ctl(*preview)).stdout
        assert (await joining.ctl(*load, "--yes")).returncode == 0

        for head in (first, joining):
            await wait_for(lambda head=head: len(list(head.store.glob("[!.]*.content.*"))) == 2, seconds=LONG)
            assert {path.read_text() for path in head.store.glob("[!.]*.content.*")} == {"own", "shared"}
