"""docs/reference/commands.md has the commands of cw-headctl."""

from tests.documents.command_page import DOCUMENT, render_page


def test_the_page_is_current() -> None:
    assert DOCUMENT.read_text() == render_page(), "run: python -m tests.documents.command_page"
