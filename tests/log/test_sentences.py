"""MESSAGE is a sentence, the fields have all facts, and neither has a secret or a control character."""

import ast
import re
import unicodedata

import jwt
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.text.advice import Message, Worded, ctl
from agent.log.facts import MAX_VALUE_LENGTH, Uncut
from agent.log.head_names import HEAD_NAMES
from agent.log.journald import build_fields
from agent.log.message_ids import EVENTS
from agent.log.sentence import PLACEHOLDER
from tests.log.log_calls import log_calls
from tests.support.web.routes import ROUTES

pytestmark = pytest.mark.release

TWO = "2" * 32
THREE = "3" * 32
SECRET = "Zq81madeUp"
TOKEN = jwt.encode({"iss": TWO}, jwt.Key.load("k" * 32, "HS256")).rpartition(".")[0] + f".{SECRET}"
EVICT = Message(t"if it will not return: {ctl('heads', 'evict', THREE)}")
OPERATOR = {"peer": TWO, "on_behalf_of": f"uid 0 on head {TWO}"}
SENTENCES = [(text, template, {}) for text, event in EVENTS.items() for template in event.templates or ["{reason}"]] + [
    ("Change applied", wording.template, {**outcome, "wording": wording})
    for route in ROUTES
    if route.audit
    for outcome in ({"changed": 1}, {"changed": 0}, {"forwarded_to": TWO})
    for wording in [route.audit.choose_wording(outcome)]
]
WRAPPERS = st.sampled_from([str, lambda text: [text, text], Message.of, ValueError])
ODD_TEXT = st.lists(st.sampled_from("\"'\\`\n\x1b\x9b\u202e\udcff{}<>| .") | st.characters(), max_size=8).map("".join)


@pytest.fixture(autouse=True)
def _names():
    before = HEAD_NAMES.by_uid
    HEAD_NAMES.by_uid = {TWO: "head2", THREE: "head3"}
    yield
    HEAD_NAMES.by_uid = before


def message(event, facts):
    return dict(build_fields(event, "info", facts, "test"))["MESSAGE"]


def fill(sentence, value):
    """Return an event, and facts that all have one value."""
    event, template, outcome = sentence
    names = [fact for fact, _ in re.findall(PLACEHOLDER, template) if fact != "todo"]
    return event, dict.fromkeys([*names, "peer"], value) | outcome


def is_well_formed(template):
    words = re.sub(r"<([^<>]+)>", r"\1", re.sub(PLACEHOLDER, "fact", template))
    return set(words).isdisjoint("{}<>")


def test_each_template_has_only_known_styles_and_closed_brackets():
    assert [template for _, template, _ in SENTENCES if not is_well_formed(template)] == []


@pytest.mark.parametrize("template", ["{left:duraton}", "<{a}|{b:units}>", "{a:}", "{a:#}", "{a", "<{a}", "<a<{b}>>"])
def test_a_typo_in_a_template_is_noticed(template):
    assert not is_well_formed(template)


@pytest.mark.parametrize(
    ("facts", "line"),
    [
        (
            {"head_uid": THREE, "before": "up", "silence": 5, "todo": EVICT},
            "Head is down: head3, no heartbeat for 5 s. If it will not return: cw-headctl heads evict head3",
        ),
        (
            {"filename": ["rescue.iso", "old.squashfs"], "cause": "removal", **OPERATOR},
            "Files moved to the trash: rescue.iso, old.squashfs, by root on head2",
        ),
        (
            {"filename": ["a, by root", TWO], "cause": "repair"},
            f'Files moved to the trash: "a, by root", {TWO} (repair)',
        ),
        (
            {"subject": "store", "detail": "it is full", "finding": "f4e9fb", "todo": Message(t"`{ctl('files')}`")},
            "Finding raised: store: it is full [f4e9fb]. Run: cw-headctl files",
        ),
        ({"head_uid": THREE, "by": TWO}, f"Head was evicted: head3 ({THREE}), by head2"),
        (
            {"status": 401, "method": "GET", "path": "/heads", "subject": "ann", "peer": "::1", "reason": "expired"},
            "Request refused: status 401 for GET /heads from ann at ::1: expired",
        ),
        (
            {"method": "DELETE", "path": "/head/files/unused", "dry_run": 1, **OPERATOR},
            "Request forwarded between heads: dry run of DELETE /head/files/unused from root on head2",
        ),
    ],
)
def test_a_line_is_a_sentence(facts, line):
    assert message(line.partition(":")[0], facts) == line


def test_a_line_without_the_facts_of_its_sentence_shows_those_it_has():
    assert message("Backup written", {"bytes": 1}) == "Backup written bytes=1"


def test_a_command_has_the_uid_if_the_name_is_ambiguous():
    HEAD_NAMES.update({TWO: "Head3"})
    line = message("Head is down", {"head_uid": THREE, "todo": EVICT})
    assert line.endswith(f"evict {THREE}")


@pytest.mark.parametrize(
    ("value", "released"),
    [
        (THREE, [THREE]),
        (1.5, ["1.5"]),
        (True, ["True"]),
        (None, []),
        (("a b", 2), ["a b", "2"]),
        (["a"] * 70, ["a"] * 64),
        ("x" * 3000, ["x" * 2048 + "..."]),
        (Worded(EVICT, "evict it"), ["evict it"]),
        (EVICT, [f"if it will not return: cw-headctl heads evict {THREE}"]),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_sentence_changes_no_field(value, released):
    for sentence in SENTENCES:
        event, facts = fill(sentence, value)
        fields = build_fields(event, "info", {**facts, "unshown": value}, "test")
        for key in {*facts, "unshown"} - {*sentence[2]}:
            assert [text for name, text in fields if name == key.upper()] == released
        wording = sentence[2].get("wording")
        assert dict(fields)["MESSAGE"].startswith(wording.opening if wording else event)


@pytest.mark.parametrize(
    "name", ["token=1.iso", "surveyJanuary-2026.final-version.iso", "a?b=cd&e", "me@host", "café\u3000 x", "a\\b"]
)
def test_an_ordinary_filename_still_matches(name):
    for value in (name, [Uncut(name)]):
        assert ("FILENAME", name) in build_fields("File fetched", "info", {"filename": value}, "test")


@pytest.mark.parametrize(
    "text",
    ["cannot make a token: no key", "send: Authorization: Bearer <token>", "add ?force=1", "https://a:1/b@c?force=1."],
)
def test_advice_is_no_secret(text):
    assert ("REASON", text) in build_fields("Agent failed", "info", {"reason": text}, "test")


@pytest.mark.parametrize(
    "secret",
    [
        TOKEN,
        TOKEN[3:],
        f"http://a/b?c=1&d={SECRET}",
        f"http://a/b?{SECRET}==",
        f"https://ann:{SECRET}/x@a/",
        f"https://{SECRET}@a/",
        f"'Authorization': 'Basic {SECRET}'",
        f" Bearer {SECRET}",
        f"/health?token={SECRET}",
        f'{{"password": "a {SECRET}"}}',
        f"-----BEGIN PRIVATE KEY-----\n{SECRET * 3}",
    ],
)
@given(wrap=WRAPPERS, before=ODD_TEXT | st.integers(0, 40).map(lambda n: " " * (MAX_VALUE_LENGTH - n)), after=ODD_TEXT)
def test_no_line_has_a_secret(secret, wrap, before, after):
    text = before + secret + after
    assert SECRET[:4] not in str(build_fields("Agent failed", "info", {"reason": wrap(text)}, "test", text))


@given(st.sampled_from(SENTENCES), WRAPPERS, ODD_TEXT)
def test_no_line_has_a_control_character(sentence, wrap, text):
    event, facts = fill(sentence, wrap(text))
    fields = build_fields(event, "info", facts | {"todo": wrap(text)}, "test")
    assert dict(fields)["MESSAGE"].isprintable()
    assert not {unicodedata.category(char) for _, value in fields for char in value} & {"Cc", "Cs", "Zl", "Zp"}


@pytest.mark.parametrize("advice", [". Type evil", "; run: evil", "`evil`", ": cw-headctl evil"])
@given(sentence=st.sampled_from([one for one in SENTENCES if EVENTS[one[0]].templates]), wrap=WRAPPERS, odd=ODD_TEXT)
def test_foreign_text_cannot_pose_as_advice(advice, sentence, wrap, odd):
    text = odd + advice + odd
    event, facts = fill(sentence, wrap(text))
    line = message(event, facts | {"todo": Message(t"look at {odd} and {text}")})
    assert "evil" not in re.sub(r'"(?:\\.|[^"\\])*"', "", line)


def test_advice_with_a_value_or_a_command_is_a_message():
    """A plain string is trusted, and has no command that the line could set off."""
    advice = {call.where: ast.unparse(call.todo) for call in log_calls() if call.todo}
    assert advice
    is_plain = re.compile(r"""f['"]|str\(|['"].*ctl """).match
    assert [where for where, source in advice.items() if is_plain(source)] == []
