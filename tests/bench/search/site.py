"""A generated file store, the objects that refer to it, and the right answer of a search."""

import random
from pathlib import Path
from typing import Any

URL = "http://head1"
BINARY = b"\xed\xab\xee\xdb\3\0" + bytes(90)
GUESSED_SHARE = 0.05
"""So many of the unused files may be kept, if the answer says so: a guess can hit a random name."""


class Site:
    """Writes files below `directory`, and notes which of them are needed."""

    def __init__(self, directory: Path, real_root: Path) -> None:
        self.directory = directory
        self.real_root = real_root
        self.objects: list[tuple[str, dict[str, Any]]] = []
        """The path and the body of each POST."""
        self.needed: set[str] = set()
        self.unused: set[str] = set()
        self.random = random.Random(7)

    def write(self, name: str, content: bytes | str = BINARY, *, is_unused: bool = False) -> str:
        """Write a file, and return its name."""
        self._prepare(name).write_bytes(content.encode() if isinstance(content, str) else content)
        (self.unused if is_unused else self.needed).add(name)
        return name

    def link(self, name: str, target: Path | str) -> None:
        self._prepare(name).symlink_to(target)

    def add_object(self, path: str, **fields: Any) -> None:
        self.objects.append((path, {"name": f"object{len(self.objects)}", **fields}))

    def add_repo(self, path: str) -> None:
        self.add_object("/repos", urls=[f"{URL}/{path}"])

    def add_bootconfig(self, cmdline: str) -> None:
        kernel = {"filename": self.write("boot/vmlinuz")}
        initramfs = {"filename": self.write("boot/initrd.img")}
        self.add_object("/bootconfigs", cmdline=cmdline, kernel=kernel, initramfs=initramfs)

    def check(self, answer: dict[str, Any]) -> None:
        """Raise AssertionError unless this is a right answer to GET /head/files/unused."""
        assert answer["success"], f"the search was refused: {answer}"
        listed = {file["filename"] for file in answer["data"]}
        wrong = listed - self.unused
        assert not wrong, f"{len(wrong)} needed files are listed, such as {min(wrong)}"
        missed = self.unused - listed
        allowed = min(answer["meta"]["kept_total"], GUESSED_SHARE * len(self.unused))
        assert len(missed) <= allowed, f"{len(missed)} unused files are not listed, such as {min(missed)}"

    def _prepare(self, name: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        return path
