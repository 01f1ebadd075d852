"""Compares the settings of the heads, for `config diff` and `join`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from agent.app.wire import SHOW_CONFIG
from agent.base.text.advice import Message
from agent.base.text.head_names import name_heads
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import Roster, request_roster
from agent.ctl.client.parallel import run_in_parallel
from agent.ctl.commands.shared.setting_differences import (
    Difference,
    HeadSettings,
    find_differences,
    find_masked,
    mask_for_comparison,
)
from agent.ctl.display.blocks import Block, Diagnostic, Table, Verbatim
from agent.ctl.display.errors import CliError
from agent.ctl.display.formats import format_count, natural_key

_DOING = "read its settings"
_TIMEOUT = 5.0
"""Seconds for the answer of a head."""


class Comparison(NamedTuple):
    """The settings of the heads. The mappings are by uid."""

    names: Mapping[str, str]
    """Of all heads that were asked, in the order of the columns."""
    differences: Sequence[Difference]
    masked: Sequence[tuple[str, str]]
    """The section and the key of each setting that was compared only without its secrets."""
    failures: Mapping[str, CliError]

    def as_json(self) -> dict[str, object]:
        """Return the output of --json."""
        return {
            "heads": self.names,
            "differences": [difference._asdict() for difference in self.differences],
            "masked": [{"section": section, "key": key} for section, key in self.masked],
            "failed": {uid: str(failure.reason) for uid, failure in self.failures.items()},
        }


def compare_heads(agent: AgentEndpoint) -> Comparison:
    """Ask all heads and witnesses at the same time. Raises CliError if this head does not answer."""
    roster = request_roster(agent, "compare the heads", _TIMEOUT)
    without_agent = {uid for uid, head in roster.heads.items() if not head.get("version")}
    all_names = name_heads(roster.members)
    uids = sorted(all_names.keys() - without_agent, key=lambda uid: natural_key(all_names[uid]))
    answers = run_in_parallel(lambda uid: _request_settings(agent, roster, uid), uids)
    settings = {uid: one for uid, one in answers.items() if isinstance(one, HeadSettings)}
    differences = find_differences(settings)
    return Comparison(
        names={uid: all_names[uid] for uid in uids},
        differences=differences,
        masked=find_masked(settings, differences),
        failures={uid: one for uid, one in answers.items() if isinstance(one, CliError)},
    )


def _request_settings(agent: AgentEndpoint, roster: Roster, uid: str) -> HeadSettings | CliError:
    try:
        reply = request(agent.on(None if uid == roster.own_uid else uid), SHOW_CONFIG, doing=_DOING, timeout=_TIMEOUT)
    except CliError as err:
        return err
    # Only the other heads have masked their secrets.
    own_names = reply.raw_meta.get("own_names", ())
    return HeadSettings(mask_for_comparison(reply.data), own_names, is_witness=uid not in roster.heads)


def render_comparison(comparison: Comparison) -> Iterator[Block]:
    """Render a row for each setting that differs, and a column for each head that has answered."""
    names = {uid: name for uid, name in comparison.names.items() if uid not in comparison.failures}
    if comparison.differences:
        rows = [(_name_setting(one), *(_format_value(one, uid) for uid in names)) for one in comparison.differences]
        narrow = [line for one in comparison.differences for line in _group_by_value(one, names)]
        yield Table(("setting", *map(Verbatim, names.values())), rows, narrow=narrow)
    elif len(names) > 1:
        setting = "compared setting" if comparison.masked else "setting"
        yield f"No {setting} differs between {format_count(len(names), 'head')}."
    elif not comparison.failures:
        yield "There is no other head to compare with."
    for section, key in comparison.masked:
        yield Verbatim(f"[{section}] {key} may have a secret, such as the query of a URL. That part was not compared.")
    for uid, failure in comparison.failures.items():
        yield Diagnostic(Message(t"{comparison.names[uid]} was not compared: {failure.reason}"))


def _name_setting(difference: Difference) -> str:
    return f"[{difference.section}] {difference.key}"


def _format_value(difference: Difference, uid: str) -> str:
    if uid not in difference.values:
        return "(not used)"
    value = difference.values[uid]
    return "(missing)" if value is None else value or "(empty)"


def _group_by_value(difference: Difference, names: Mapping[str, str]) -> Iterator[Block]:
    """Render a setting for a terminal that has no room for a column for each head."""
    by_value: dict[str, list[str]] = {}
    for uid in difference.values:
        by_value.setdefault(_format_value(difference, uid), []).append(names[uid])
    yield Verbatim(_name_setting(difference))
    for value, heads in by_value.items():
        yield Verbatim(f"  {', '.join(heads)}: {value}")
