"""Random histories of commands and accidents on three heads. The disks say what is true, and no head may differ.

COPIES_HISTORIES is the number of histories, and SEED chooses others. `make soak` makes a long run.
"""

import hashlib
import json
import os
import re
import shlex
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from agent.copies.holders.surveyor import QUICK_TIMEOUT
from agent.files.upload_names import is_upload_name, is_uploaded
from tests.copies.three_heads import StoreHead, three_heads

pytestmark = pytest.mark.release

HEADS, NUMBERS = st.integers(0, 2), st.integers(0, 11)
IMAGES = st.sampled_from(["compute", "login", "spare"])
CONTENTS = st.sampled_from([b"\0version 1", b"\0version 2", b"\0version 3", b"\0a longer version"])
SOME_HEADS = st.lists(HEADS, min_size=1, unique=True)
UNSEEN = st.sampled_from([True, False])  # The first history has only first values, and so is quick.

Version = tuple[str, str]
"""A filename and a checksum."""


def checksum(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def stored(head: StoreHead, pattern: str = "[!.]*") -> set[Version]:
    return {(path.name, checksum(path.read_bytes())) for path in head.root.glob(pattern)}


def trashed(head: StoreHead) -> set[Version]:
    return stored(head, ".trash/*/[!.]*")


class History(RuleBasedStateMachine):
    """With `unseen`, the next step comes before any head has looked at the accident."""

    steps: Counter[str] = Counter()  # noqa: RUF012  Of all histories.

    def __init__(self) -> None:
        super().__init__()
        self.stack = ExitStack()
        self.directory = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.heads = self.stack.enter_context(three_heads(self.directory))
        self.images: dict[str, Version] = {}
        self.filenames: list[str] = []
        """All that an image has ever named."""
        self.known: dict[tuple[str, str], set[str]] = {}
        """The checksums that were last recorded for a copy, by the uid of its head and its filename."""
        self.rotten: dict[str, str] = {}
        """The checksums of the copies that were damaged unnoticeably, each with the former one."""
        self.prunes: list[tuple[StoreHead, str]] = []
        self.backups: list[tuple[StoreHead, str]] = []
        self.accidents = 0
        self.viewer, self.is_unseen = self.heads[0], False

    def teardown(self) -> None:
        self.stack.close()

    # What is true

    @property
    def needed(self) -> set[Version]:
        return set(self.images.values())

    @property
    def undisputed(self) -> dict[str, str]:
        counts = Counter(name for name, _ in self.needed)
        return {name: chksum for name, chksum in self.needed if counts[name] == 1}

    def apparent(self, versions: set[Version]) -> set[Version]:
        return {(name, self.rotten.get(chksum, chksum)) for name, chksum in versions}

    def anywhere(self) -> set[Version]:
        return set().union(*(stored(head) | trashed(head) for head in self.heads))

    @contextmanager
    def step(self, name: str, number: int) -> Iterator[StoreHead]:
        """Check that the block removes no good copy of a needed file, and not the last one from the trash."""
        self.steps[name] += 1
        needed, stores, anywhere = self.needed, [stored(head) for head in self.heads], self.anywhere()
        yield (head := self.heads[number])
        contents = {one["name"]: one["content"] for one in head.ask("/images")["data"].values()}
        self.images = {name: (file["filename"], file["chksum"]) for name, file in contents.items()}
        for before, one in zip(stores, self.heads, strict=True):
            assert before & needed & self.needed <= stored(one), "a good copy is gone"
        assert anywhere & self.needed <= self.apparent(self.anywhere()), "the last good copy is gone"
        for filename, chksum in self.images.values():
            assert is_uploaded(filename, chksum) or not is_upload_name(filename), "an upload has a new checksum"
            self.filenames += [filename] * (filename not in self.filenames)

    def write(self, head: StoreHead, image: str, file: object) -> bool:
        """Add or replace the content of an image. Returns whether the command succeeded without a warning."""
        words = ("set", image, "--content") if image in self.images else ("add", image)
        done = head.ctl("images", *words, file, "--json")
        return not (done.returncode or json.loads(done.stdout).get("warnings"))

    def register_file(self, name: str, number: int, image: str, filename: str) -> None:
        with self.step(name, number) as head:
            is_quiet = self.write(head, image, filename)
        if is_quiet:
            assert self.images[image] in stored(head), "it has not looked at the copy"
            known = self.known.get((head.uid, filename), {self.images[image][1]})
            assert self.images[image][1] in known, "a file has silently got another checksum"

    def choose_copy(self, name: str, number: int, index: int, *, unseen: bool) -> Path:
        self.steps[name] += 1
        self.is_unseen, filenames = unseen, [*sorted(self.undisputed), *self.filenames]
        return self.heads[number].root / filenames[index % len(filenames)]

    # Commands

    @initialize(content=CONTENTS, other=CONTENTS, numbers=SOME_HEADS, index=NUMBERS, unseen=UNSEEN)
    def begin(self, content: bytes, other: bytes, numbers: list[int], index: int, *, unseen: bool) -> None:
        """Hypothesis leaves some kinds of steps out of each history, so each begins with an accident."""
        self.upload(0, "compute", content, is_spread=True)
        self.register("login", "a.img", other, [0, 1, 2])
        self.damage(numbers, index, "keep the time", unseen=unseen)
        self.back_up(0)

    @rule(number=HEADS, image=IMAGES, content=CONTENTS, is_spread=st.booleans())
    def upload(self, number: int, image: str, content: bytes, *, is_spread: bool) -> None:
        (file := self.directory / "upload").write_bytes(content)
        with self.step("replace" if image in self.images else "upload", number) as head:
            self.write(head, image, file)
        assert self.images[image][1] == checksum(content)
        assert self.images[image] in stored(head), "it has not looked at the copy"
        for other in range(3 * is_spread):
            self.work(other)

    @rule(
        image=IMAGES,
        filename=st.sampled_from(["a.img", "b.img"]),
        content=CONTENTS,
        numbers=SOME_HEADS,
    )
    def register(self, image: str, filename: str, content: bytes, numbers: list[int]) -> None:
        for number in numbers:
            (self.heads[number].root / filename).write_bytes(content)
        self.register_file("register", numbers[0], image, filename)

    @rule(number=HEADS, image=IMAGES, index=NUMBERS)
    def go_back(self, number: int, image: str, index: int) -> None:
        self.register_file("go back", number, image, self.filenames[index % len(self.filenames)])

    @rule(number=HEADS)
    def verify(self, number: int) -> None:
        with self.step("verify", number) as head:
            done = head.ctl("files", "verify", "--json")
        intact = {file["filename"] for file in json.loads(done.stdout)["files"] if file["state"] == "intact"}
        assert intact == {name for name, _ in stored(head) & set(self.undisputed.items())}
        assert (done.returncode == 0) == (self.needed <= stored(head))
        for name, chksum in stored(head):
            if name in self.undisputed:
                self.rotten.pop(chksum, None)

    @rule(number=HEADS)
    def sync(self, number: int) -> None:
        obtainable = self.anywhere() & set(self.undisputed.items())
        with self.step("sync", number) as head:
            done = head.ctl("files", "sync", "--yes", "--json")
            if left := [file["filename"] for file in json.loads(done.stdout)["files"] if file["cause"] == "rebuilt"]:
                assert not any(map(is_upload_name, left)), done
                head.ctl("files", "sync", "--yes", *left)
        assert obtainable <= self.apparent(stored(head)), done
        assert done.returncode != 0 or self.needed <= self.apparent(stored(head)), done

    @rule(number=HEADS)
    def follow_advice(self, number: int) -> None:
        with self.step("follow advice", number) as head:
            for _ in range(2):  # A repair can show that its source is damaged.
                for finding in self.patiently(lambda: self.findings(head)):
                    if finding["command"]:
                        words = shlex.split(finding["command"])[1:]
                        head.ctl(*words, *["--yes"] * ("sync" in words))
                    for command in re.findall("old content back: `cw-headctl (.*?)`", finding["todo"]):
                        head.ctl(*shlex.split(command), "--yes")
                for one in self.heads:
                    one.work()
        for version in set().union(*map(stored, self.heads)) & set(self.undisputed.items()):
            assert all(version in self.apparent(stored(one)) for one in self.heads), "the advice has not helped"

    @rule(number=HEADS, image=IMAGES)
    def prune(self, number: int, image: str) -> None:
        """A boot configuration keeps one image."""
        with self.step("prune", number) as head:
            is_booted = image in self.images and not head.ctl("bootconfigs", "add", "node", "--image", image).returncode
            done = head.ctl("images", "prune", "--older-than", "0s", "--yes", "--json")
            head.ctl("bootconfigs", "rm", "node", "--yes")
        assert not is_booted or image in self.images
        self.prunes += [(head, prune)] if (prune := json.loads(done.stdout)["prune"]) else []

    @precondition(lambda self: self.prunes)
    @rule(index=NUMBERS)
    def undo(self, index: int) -> None:
        head, prune = self.prunes[index % len(self.prunes)]
        with self.step("undo", self.heads.index(head)):
            head.ctl("images", "restore", prune, "--yes")

    @rule(numbers=SOME_HEADS, empties_trash=st.booleans())
    def remove_unused(self, numbers: list[int], *, empties_trash: bool) -> None:
        for number in numbers:
            with self.step("remove unused", number) as head:
                head.ctl("files", "rm", "--yes", "--force")
                if empties_trash:
                    head.ctl("files", "empty-trash", "--yes")

    @precondition(lambda self: any(map(trashed, self.heads)))
    @rule(index=NUMBERS)
    def restore_file(self, index: int) -> None:
        """The operator takes a file from the trash, in place of the one in the store."""
        places = sorted({(number, name) for number, head in enumerate(self.heads) for name, _ in trashed(head)})
        number, filename = places[index % len(places)]
        (self.heads[number].root / filename).unlink(missing_ok=True)
        with self.step("restore file", number) as head:
            head.ctl("files", "restore", filename)

    def back_up(self, number: int) -> None:
        with self.step("back up", number) as head:
            self.backups.append((head, json.loads(head.ctl("database", "backup", "--json").stdout)["name"]))

    @rule(index=NUMBERS, number=HEADS)
    def restore_backup(self, index: int, number: int) -> None:
        head, name = self.backups[index % len(self.backups)]
        self.back_up(number)
        with self.step("restore backup", self.heads.index(head)):
            head.ctl("database", "restore", name, "--yes")

    @rule(number=HEADS)
    def work(self, number: int) -> None:
        with self.step("work", number) as head:
            head.work()

    @rule(number=HEADS)
    def restart(self, number: int) -> None:
        with self.step("restart", number) as head:
            head.stop()
            head.start()

    # Accidents

    @rule(numbers=SOME_HEADS, index=NUMBERS, keeps_time=st.booleans(), unseen=UNSEEN)
    def overwrite(self, numbers: list[int], index: int, *, keeps_time: bool, unseen: bool) -> None:
        self.damage(numbers, index, "keep the time" if keeps_time else "overwrite", unseen=unseen)

    @rule(numbers=SOME_HEADS, index=NUMBERS, how=st.sampled_from(["cut", "append", "rot"]), unseen=UNSEEN)
    def damage(self, numbers: list[int], index: int, how: str, *, unseen: bool) -> None:
        for number in numbers:
            if not (path := self.choose_copy("damage", number, index, unseen=unseen)).exists():
                continue
            self.accidents += 1
            head, old, before = self.heads[number], path.read_bytes(), path.stat()
            copy = head.run(head.copies.own.inspect([path.name]))[path.name]
            new = b"\0%07d" % self.accidents + old[8:]
            path.write_bytes({"cut": new[: len(new) // 2 + 4], "append": new + b"more"}.get(how, new))
            if how == "keep the time":
                os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
            if how == "rot" and copy.state == "intact":  # A test cannot write without a trace, so it hides the trace.
                head.run(head.copies.own.remember(path.name, path.stat(), copy.checksum))
                self.rotten[checksum(new)] = str(copy.checksum)

    @rule(number=HEADS, index=NUMBERS, unseen=UNSEEN)
    def delete(self, number: int, index: int, *, unseen: bool) -> None:
        self.choose_copy("delete", number, index, unseen=unseen).unlink(missing_ok=True)

    # What the heads say

    @invariant()
    def views_are_true(self) -> None:
        if self.is_unseen:
            self.is_unseen = False
            self.known = {key: sums for key, sums in self.known.items() if self.has(*key)}
            return
        for head in self.heads:
            whole = {name for name, copy in head.run(head.copies.own.inspect()).items() if copy.is_whole}
            assert {one for one in self.needed if one[0] in whole} <= self.apparent(stored(head)), "a bad copy counts"
            head.run(head.copies.scrubber.verify_new())
            for name, _ in self.needed:
                self.known[head.uid, name] = {chksum for other, chksum in self.needed if other == name}
        self.known = {key: sums for key, sums in self.known.items() if self.has(*key)}
        self.viewer = self.heads[self.heads.index(self.viewer) - 1]
        self.patiently(lambda: self.compare_views(self.viewer))

    def has(self, uid: str, filename: str) -> bool:
        return any(head.uid == uid and (head.root / filename).exists() for head in self.heads)

    def patiently(self, look: Any) -> Any:
        """Look again if the machine was so busy that a head may have given up on another."""
        for _ in range(20):
            began = time.monotonic()
            try:
                return look()
            except AssertionError:
                if time.monotonic() - began < QUICK_TIMEOUT:
                    raise
        return look()

    def findings(self, head: StoreHead) -> list[dict[str, Any]]:
        report = head.ask("/head/doctor")["data"]
        assert report["took"] < QUICK_TIMEOUT
        return [finding for finding in report["findings"] if finding["level"] != "ok"]

    def compare_views(self, head: StoreHead) -> None:
        holders = {file["filename"]: file for file in head.ask("/images/holders")["data"]}
        assert set(holders) == {name for name, _ in self.needed}
        for one in self.heads:
            found = dict(stored(one))
            for name, file in holders.items():
                assert (one.uid in (*file["missing"], *file["fetching"])) == (name not in found), file
                if name not in self.undisputed:
                    assert one.uid not in file["present"], file
                elif name in found and found[name] not in self.rotten:
                    assert one.uid in file["present" if found[name] == self.undisputed[name] else "damaged"], file

        def having(*states: str) -> set[str]:
            return {name for name, file in holders.items() if any(head.uid in file[state] for state in states)}

        absent, damaged = having("missing", "fetching"), having("damaged")
        lost = {name for name in absent if not holders[name]["present"]}
        sole = {name for name in having("present") if len(holders[name]["present"]) == 1}

        findings = self.findings(head)
        reported = {item for finding in findings for item in finding["items"]}
        wrong = {name for name, file in holders.items() if file["missing"] or file["damaged"] or not file["present"]}
        assert reported == wrong, findings
        assert lost | damaged <= {item for one in findings if one["level"] == "failed" for item in one["items"]}

        meta = head.ask("/head/files/missing")["meta"]
        assert (meta["missing"], meta["missing_everywhere"]) == (len(absent), len(lost)), (meta, holders)
        assert set(meta.get("damaged", ())) == damaged

        lines = [line.split() for line in head.get("/metrics")[1].decode().splitlines() if "_files_" in line[:24]]
        metrics = {
            words[0].removeprefix("clusterware_head_files_"): float(words[1]) for words in lines if words[0] != "#"
        }
        assert metrics['missing{state="everywhere"}'] == len(lost)
        assert metrics['copies{state="damaged"}'] == len(damaged)
        assert metrics['copies{state="present"}'] == len(having("present"))

        at_risk = head.ask(f"/head/{head.uid}/sole-files")["data"][head.uid]["files"]
        assert set(at_risk) & set(self.undisputed) == sole
        assert metrics["sole"] == len(at_risk)

        for image, (name, chksum) in self.images.items():
            status, content = head.get(f"/image/{image}/content")
            assert status != 200 or (name, chksum) in self.apparent({(name, checksum(content))}), "it sends bad bytes"
            assert name not in self.undisputed or (status == 200) == (name in having("present"))


def test_random_histories() -> None:
    histories = int(os.environ.get("COPIES_HISTORIES", "0"))
    limits = settings(
        max_examples=histories or 3,
        stateful_step_count=40 if histories else 20,
        phases=[Phase.generate],  # To shrink a history would take many minutes.
        database=None,
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(seed(int(os.environ.get("SEED", "1")))(History), settings=limits)
    print(f"{History.steps.total()} steps: {dict(History.steps)}")
