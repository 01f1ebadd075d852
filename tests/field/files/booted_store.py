"""Writes to the store of a booted head, and asks what is unused there."""

from typing import Any

from tests.support.heads import Head
from tests.support.heads.head import wait_for

UNUSED = "/head/files/unused"
_WRITE = """umask 002; content=$1; shift
for path; do mkdir -p "$(dirname "$path")" && printf %s "$content" > "$path"; done"""


def write(head: Head, *names: str, content: str = "x") -> None:
    """Write files into the store as root."""
    head.run("sh", "-c", _WRITE, "sh", content, *(place(head, name) for name in names))


def place(head: Head, name: str) -> str:
    """A file's path in the head."""
    return f"{head.store}/{name}"


def unused(head: Head) -> dict[str, dict[str, Any]]:
    """The unused files by name."""
    return {file["filename"]: file for file in head.api("GET", UNUSED).data}


def kept(head: Head) -> dict[str, str]:
    """The reasons of the files that are kept."""
    return {file["filename"]: file["reason"] for file in head.api("GET", UNUSED).body["meta"]["kept"]}


def create(head: Head, path: str, body: dict[str, Any]) -> str:
    """Create an object. Returns its uid."""
    answer = head.api("POST", path, body)
    assert answer.status == 201, answer.body
    return str(answer.data)


def becomes_unused(head: Head, *names: str) -> None:
    """Wait until files are old enough to be listed."""
    try:
        wait_for(lambda: set(names) <= unused(head).keys(), "files to be unused")
    except TimeoutError as err:
        raise AssertionError(f"{names} are not unused: {kept(head)}") from err
