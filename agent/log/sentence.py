"""Writes MESSAGE: the event, a sentence from its template, and the advice in the fact `todo`.

    "Head is down": Event("8a23...", "{head_uid}<, no heartbeat for {silence:duration}>")

    {fact}           a name or a number; of a list, the first few. The uid of a head gives its name
    {fact:all}       every item of a list
    {fact:text}      prose, such as a reason or the output of a program
    {fact:quote}     the words of another program, always in double quotes
    {fact:uid}       a head with its name and its uid
    {fact:unit}      a unit without `.service`
    {fact:bytes}     a size
    {fact:duration}  seconds
    {fact:#file}     `1 file`, `2 files`
    {fact:if}        nothing, but the fact must be true
    {caller}         who has sent the request
    <a|b>            the first alternative whose facts the line has, or nothing

The first template whose facts the line has is used. Without one, MESSAGE has all facts as `key=value`.

Advice begins a new sentence or has a command. Foreign text that looks like that is put in double quotes. To keep the
agent's own words and commands out of them, log a `Message` or a `Worded`. A `todo` that is a plain string is trusted,
so it must be a constant.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from agent.base.text.advice import CTL, Command, Message, Part, Worded, trim
from agent.base.text.formatting import format_bytes, format_duration, join_some
from agent.log.facts import FILENAME_FACTS, MAX_VALUES, Uncut
from agent.log.head_names import HEAD_NAMES

PLACEHOLDER = r"\{(?P<fact>\w+)(?::(?P<style>all|text|quote|uid|unit|bytes|duration|#[\w -]+|if))?\}"
_FIELD_ONLY = frozenset({"audit", "object_systemd_unit"})
"""Facts that `key=value` leaves out."""
_PLAIN_NAME = r"""[^\s,;"'`\[\]]*[^\s,;"'`\[\].:!?]"""
_LIKE_ADVICE = r"(?i)[.!?]\W{,3}\s|`|\b(?:run|do|todo)(?: here| there)?\s*[:=]|\b(?:cw-headctl|systemctl|sudo)\s"
_UID_IN_TEXT = r"(?<![^\s(])(?:head )?([a-z0-9]{32})(?![\w/-]|\.\w)"
_HEAD_OPTIONS = ("--head", "--head-uid", "--peer")


class Wording(NamedTuple):
    """The opening words and the template of one line, in place of its event's. A log call passes it as `wording`."""

    opening: str
    template: str


class Event:
    """The MESSAGE_ID of an event, and the templates of its sentence."""

    def __init__(self, message_id: str, *templates: str) -> None:
        self.message_id = message_id
        self.templates = templates


def format_message(event: str, templates: Sequence[str], facts: Mapping[str, Any]) -> str:
    """Return one printable line. `facts` are sanitized."""
    sentence = _fill_first(templates, facts)
    if sentence is None:
        pairs = [f"{key}={_format_value(value)}" for key, value in facts.items() if key not in _FIELD_ONLY]
        return _printable(" ".join([event, *pairs]))
    line = event
    if sentence:
        line += f" ({sentence})" if ":" in event else f": {sentence}"
    if todo := facts.get("todo"):
        line = f"{line.removesuffix('.')}. {_format_advice(todo)}"
    return _printable(line)


def format_name(value: object) -> str:
    """Return a name, in quotes if it could pass for several names or for a part of the sentence."""
    text = str(value)
    return _printable(text if re.fullmatch(_PLAIN_NAME, text) else _quote(text))


def _fill_first(templates: Sequence[str], facts: Mapping[str, Any]) -> str | None:
    def fill(match: re.Match[str]) -> str:
        if match["choices"]:
            return _fill_first(match["choices"].split("|"), facts) or ""
        if match["fact"] == "caller":
            return format_caller(facts)
        return _format_fact(match["fact"], facts[match["fact"]], match["style"] or "")

    for template in templates:
        with suppress(KeyError):
            return re.sub(f"<(?P<choices>[^>]+)>|{PLACEHOLDER}", fill, template)
    return None


def _format_fact(key: str, value: Any, style: str) -> str:
    """Raise KeyError if there is nothing to show."""
    if value in ("", []) or (style == "if" and not value):
        raise KeyError(key)
    if style == "if":
        return ""
    if isinstance(value, list):
        items = [_format_item(key, item, style) for item in value[:MAX_VALUES]]
        most = MAX_VALUES if style in ("all", "uid") else 3
        return join_some(items, most, " | " if style == "text" else ", ", total=len(value))
    return _format_item(key, value, style)


def _format_item(key: str, value: Any, style: str) -> str:
    if isinstance(value, int | float):
        return _format_number(value, style)
    if style == "quote":
        return _quote(str(value))
    if style == "text" or isinstance(value, Worded):
        return _format_text(Message.of(value))
    if key not in FILENAME_FACTS and (name := HEAD_NAMES.by_uid.get(value)):
        return f"{name} ({value})" if style == "uid" and name != value else name
    return format_name(value.removesuffix(".service") if style == "unit" else value)


def _format_number(number: float, style: str) -> str:
    if style == "bytes":
        return format_bytes(number)
    if style == "duration":
        return format_duration(number)
    if style.startswith("#"):
        return f"{number} {style[1:]}{'' if number == 1 else 's'}"
    return str(number)


def format_caller(facts: Mapping[str, Any]) -> str:
    """Say who has sent a request, from its journal fields. Raise KeyError outside a request."""
    peer = _format_fact("peer", facts.get("peer", "local"), "")
    if operator := re.match(r"uid (\d+) ", str(facts.get("on_behalf_of"))):  # From the header X-Operator.
        user = format_name(facts["operator"]) if "operator" in facts else _format_user(operator[1])
        return f"{user} on {peer}"
    if "local_user" in facts:
        return format_name(facts["local_user"])
    if "local_uid" in facts:
        return _format_user(str(facts["local_uid"]))
    if "peer" not in facts:
        raise KeyError("caller")
    return f"{format_name(facts['subject'])} at {peer}" if "subject" in facts else peer


def _format_user(uid: str) -> str:
    """Only root has the same name on all machines."""
    return "root" if uid == "0" else f"user {format_name(uid)}"


def _format_advice(todo: object) -> str:
    """Return a sentence. A command at its end has no backquotes, so that it can be copied with the rest of the line."""
    message = todo.message if isinstance(todo, Worded) else Message.of(Part("words", str(todo)))
    text = _format_text(message)
    steps = [(words, command) for words, command in message.split() if command or trim(words)]
    is_last_of_series = len(steps) > 1 and not trim(steps[-1][0])
    if steps and (last := steps[-1][1]) and not is_last_of_series:
        earlier = [part for words, command in steps[:-1] for part in (*words, command)]
        lead = _format_text(Message.of(*earlier, *steps[-1][0])).removesuffix("`").rstrip(":, ")
        text = f"{lead or 'run'}: {last.rewrite(_name_heads)}"
    # A name or a command at the beginning keeps its case.
    return re.sub(r"^(?!systemd|\w+ctl|etcd)[a-z]+(?=[ ,:])", lambda word: word[0].capitalize(), text)


def _format_text(message: Message) -> str:
    return "".join(map(_format_part, message.parts))


def _format_part(part: Part | Command) -> str:
    if isinstance(part, Command):
        return str(part.rewrite(_name_heads))
    if part.kind == "words":
        return part.text
    if part.kind == "head" and (name := HEAD_NAMES.by_uid.get(part.value or "")):
        return name
    # An open quote would turn the next quoted text inside out.
    if re.search(_LIKE_ADVICE, part.text) or part.text.count('"') % 2 or '\\"' in part.text:
        return _quote(part.text)
    return re.sub(_UID_IN_TEXT, lambda match: HEAD_NAMES.by_uid.get(match[1], match[0]), part.text)


def _name_heads(words: tuple[str, ...]) -> Sequence[str]:
    """Return a command with names for uids, where cw-headctl takes a head."""
    if words[:1] != (CTL,):
        return words
    return [
        HEAD_NAMES.name_for_command(word) if words[1:2] == ("heads",) or before in _HEAD_OPTIONS else word
        for before, word in zip(("", *words), words, strict=False)
    ]


def _quote(text: str) -> str:
    """Put a text in double quotes. Backslashes are doubled only if one could hide the closing quote."""
    if '"' in text or text.endswith("\\"):
        text = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{text}"'


def _printable(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def _format_value(value: Any) -> str:
    """Format the value of a `key=value`."""
    if isinstance(value, list):
        more = f",... ({len(value)})" if len(value) > MAX_VALUES else ""
        return f"[{','.join(map(_format_value, value[:MAX_VALUES]))}{more}]"
    text = str(value)
    plain = not any(c.isspace() or c == '"' for c in text)
    if isinstance(value, Uncut) and not set(text).isdisjoint(",'[]"):  # In a list, it could pass for other names.
        plain = False
    if text and plain:
        return text
    return _quote(text) if "'" in text else f"'{text}'"
