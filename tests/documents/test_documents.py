"""Links, commands, requests and file names in the documents are valid."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.__main__ import build_parser as daemon
from agent.base.errors import AgentError
from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser, parse_arguments
from agent.web.router import API_PREFIX
from tests.support.documents import DOCUMENTS, MESSAGES, ROOT, Said, advice, anchors, code, commands, links
from tests.support.web.routes import ROUTES
from tests.support.web.routing import Routing

pytestmark = pytest.mark.release

ROUTER = Routing(ROUTES)
TARGETS = set(re.findall(r"^([a-z][a-z-]*):", (ROOT / "Makefile").read_text(), re.MULTILINE))
NAMED = {parser.prog.removeprefix("cw-headctl ") for parser in walk(build_parser())}
"""Commands that a text can mention without arguments."""
OURS = re.compile(r"(agent|docs|tests|packaging|systemd|etc)/[\w./-]*\w/?")
OPERATION = re.compile(r"(GET|HEAD|POST|PUT|PATCH|DELETE) (/\S*)")
AGENTS = re.compile(r"https?://[\w.\[\]:-]+?(?::52390)?(/\S*)")
UNTESTED = re.compile(
    r"(?i)\b(?:(?:never|not) (?:been |yet )?(?:tried|tested)|un(?:tried|tested)|(?:tried|tested) only"
    r"|never (?:been )?(?:run|checked) (?:on|under|with|beside))\b"
)

every = pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))


def routed(method: str, path: str) -> str | None:
    """Return the error for a method and a path, or None if there is such a route."""
    bare = re.sub(r"<[^>]*>|{[^}]*}", "x", path.partition("?")[0]).removeprefix(API_PREFIX)
    try:
        ROUTER.find(method, bare)
    except AgentError as err:
        return err.reason
    return None


def typed(words: list[str], capsys: pytest.CaptureFixture[str], *, whole: bool = False) -> str | None:
    """Return the error for a command line of cw-headctl, or None. If it must be `whole`, its name is not enough."""
    if not words or (" ".join(words) in NAMED and not whole) or {"COMMAND", "--help"} & {*words}:
        return None
    try:
        parse_arguments(words)
    except SystemExit as end:
        return capsys.readouterr().err if end.code else None
    return None


@every
def test_links_are_valid(document: Path) -> None:
    for said in links(document):
        path, _, anchor = said.text.partition("#")
        target = (document.parent / path).resolve() if path else document
        assert target.exists(), f"{said.where}: {said.text} is not there"
        if anchor:
            assert anchor in anchors(target), f"{said.where}: {said.text}: no such heading in {sorted(anchors(target))}"


@every
def test_commands_are_valid(document: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for said, words in commands(code(document), "cw-headctl"):
        assert (wrong := typed(words[1:], capsys)) is None, f"{said.where}: {said.text}: {wrong}"
    for _, words in commands(code(document), "clusterware-head-agent"):
        if len(words) > 1 and words[1].startswith("-"):
            daemon().parse_args(words[1:])
    for said, words in commands(code(document), "make"):
        wanted = {word for word in words[1:] if "=" not in word and not word.startswith("-")}
        assert wanted <= TARGETS, f"{said.where}: {said.text}: no such target"


@every
def test_requests_have_a_route(document: Path) -> None:
    for said, words in commands(code(document), "curl"):
        method = words[words.index("-X") + 1] if "-X" in words else "POST" if "-d" in words else "GET"
        paths = [found[1] for word in words if (found := AGENTS.fullmatch(word))]
        assert paths, f"{said.where}: {said.text}: no URL of an agent"
        assert (wrong := routed(method, paths[0])) is None, f"{said.where}: {said.text}: {wrong}"
    for said in code(document):
        if found := OPERATION.fullmatch(said.text):
            assert (wrong := routed(found[1], found[2])) is None, f"{said.where}: {said.text}: {wrong}"


@every
def test_named_files_exist(document: Path) -> None:
    for said in code(document):
        if OURS.fullmatch(said.text):
            assert (ROOT / said.text).exists(), f"{said.where}: {said.text} is not there"


def test_every_document_is_linked() -> None:
    reached = {ROOT / "README.md"}
    pending = list(reached)
    while pending:
        document = pending.pop()
        for said in links(document):
            target = (document.parent / said.text.partition("#")[0]).resolve()
            found = set(target.glob("*.md")) if target.is_dir() else {target} & {*DOCUMENTS}
            pending += found - reached
            reached |= found
    assert {*DOCUMENTS} - reached == set()


def test_the_index_links_to_every_page() -> None:
    index = ROOT / "docs/README.md"
    linked = {index.parent / said.text.partition("#")[0] for said in links(index) if not said.text.startswith("#")}
    unlinked = {page for page in index.parent.rglob("*.md") if linked.isdisjoint((page, page.parent))}
    assert unlinked == {index}


def find_untested_claims(text: str) -> list[str]:
    """Return the phrases that call something untested, except the texts of links to the list."""
    without_links = re.sub(r"\[[^\]]*\]\([./\w]*not-tested\.md[^)]*\)", "", text)
    return UNTESTED.findall(" ".join(without_links.split()))


def test_only_one_page_lists_what_is_not_tested() -> None:
    pages = {*DOCUMENTS} - {ROOT / "README.md", ROOT / "docs/reference/not-tested.md"}
    claims = {page.relative_to(ROOT): find_untested_claims(page.read_text()) for page in pages}
    assert {page: found for page, found in claims.items() if found} == {}


def test_an_untested_claim_is_found_across_lines_but_not_in_a_link_to_the_list() -> None:
    text = "It has never\nbeen tried. Apache is [not tested](../reference/not-tested.md#systems). It is untested."
    assert find_untested_claims(text) == ["never been tried", "untested"]


@pytest.mark.parametrize(
    ("page", "anchor"),
    [
        ("messages.md", "new-ssh-host-keys"),
        ("metrics.md", "alerts"),
        ("services.md", "restarts-of-failed-services"),
        ("upgrades.md", "going-back"),
    ],
)
def test_pages_that_a_release_has_named_stay(page: str, anchor: str) -> None:
    """Findings, the journal's catalog and the alert rules name them, and old copies of those outlast an upgrade."""
    assert anchor in anchors(ROOT / "docs/reference" / page)


def test_the_map_has_each_folder_of_tests_without_a_counterpart() -> None:
    listed = re.findall(r"(?m)^\| `tests/(\w+)` \|", (ROOT / "CONTRIBUTING.md").read_text())
    folders = {path.parent.name for path in ROOT.glob("tests/*/*.py")}
    assert {name for name in folders if not (ROOT / "agent" / name).is_dir()} <= {*listed}


def test_commands_in_messages_are_valid(capsys: pytest.CaptureFixture[str]) -> None:
    output = [found for source in MESSAGES for found in commands(advice(source), "cw-headctl")]
    for said, words in output:
        whole = said.where.startswith("agent/")  # People copy these from the journal, or from --help.
        assert (wrong := typed(words[1:], capsys, whole=whole)) is None, f"{said.where}: {said.text}: {wrong}"
    assert len(output) > 100


def test_the_commands_that_need_root_are_listed() -> None:
    listed = (ROOT / "SECURITY.md").read_text().partition("<!-- root: begin -->")[2].partition("<!-- root: end -->")[0]
    for_root = {parser.get_default("command") for parser in walk(build_parser()) if parser.get_default("root")}
    assert {*re.findall("`(.*?)`", listed), "token"} == for_root  # `token` alone is `token make`.


def test_these_checks_find_errors(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    document = tmp_path / "x.md"
    document.write_text(
        "# A `head`ing, or two\n[a](y.md) [b](#a-heading-or-two) [c](https://x.y/z)\n\n"
        "    # cw-headctl heads lss | grep x\n\n`sudo cw-headctl files restore`, `GET /nothing` and `make nothing`\n"
    )
    assert [said.text for said in links(document)] == ["y.md", "#a-heading-or-two"]
    assert anchors(document) == {"a-heading-or-two"}
    found = [words[1:] for _, words in commands(code(document), "cw-headctl")]
    assert found == [["heads", "lss"], ["files", "restore"]]
    assert "invalid choice" in (typed(found[0], capsys) or "")
    assert routed("GET", "/nothing") is not None
    assert routed("PATCH", "/api/v1/head/<uid>?x=1") is None
    assert isinstance(next(_made(document)), Said)


def _made(document: Path) -> Iterator[Said]:
    yield from (said for said, words in commands(code(document), "make") if not {*words[1:]} <= TARGETS)
