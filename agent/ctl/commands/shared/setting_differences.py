"""Finds the settings in which the heads differ, apart from those that belong to one head. Pure."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from agent.config.auto_file import AUTO_KEYS
from agent.config.description import Setting
from agent.doctor.support_data import mask_settings

_OF_ONE_HEAD = {*AUTO_KEYS, "api.listen", "api.url", "api.names", "api.certificate", "api.key", "etcd.certificate"}
_UNUSED_BY_WITNESS = ("head", "services", "check", "files", "boot")
"""Sections."""

_Name = tuple[str, str]
"""A section and a key."""


class HeadSettings(NamedTuple):
    """What one head has answered. `own_names` are its host name and its addresses."""

    settings: Sequence[Setting]
    own_names: Sequence[str] = ()
    is_witness: bool = False


class Difference(NamedTuple):
    """`values` has the heads that use the setting, by uid. None is for a head that lacks it, such as a check."""

    section: str
    key: str
    values: dict[str, str | None]


def find_differences(heads: Mapping[str, HeadSettings]) -> list[Difference]:
    """Return the differences in the order of the file. `heads` is by uid."""
    by_name: dict[_Name, dict[str, Setting]] = {}
    for uid, head in heads.items():
        for setting in head.settings:
            by_name.setdefault((setting["section"], setting["key"]), {})[uid] = setting
    differences = []
    for (section, key), settings in by_name.items():
        is_for_witness = section.partition(" ")[0] not in _UNUSED_BY_WITNESS
        users = [uid for uid, head in heads.items() if is_for_witness or not head.is_witness]
        present = {uid: settings[uid] for uid in users if uid in settings}
        if f"{section}.{key}" in _OF_ONE_HEAD or _are_defaults(present.values()):
            continue
        values = {uid: present[uid]["value"] if uid in present else None for uid in users}
        # One address can be right for all heads, and so can the own address of each.
        as_written = {_normalize(value, ()) for value in values.values()}
        as_meant = {_normalize(value, heads[uid].own_names) for uid, value in values.items()}
        if len(as_written) > 1 and len(as_meant) > 1:
            differences.append(Difference(section, key, values))
    return differences


def mask_for_comparison(settings: Iterable[Setting]) -> list[Setting]:
    """Mask the secrets, and each query as a whole: agents of different versions leave different parts of one."""
    return [
        one if one["key"] == "dns" else one | {"value": re.sub(r"(://[^\s?]*\?).+", r"\1***", one["value"])}
        for one in mask_settings(settings)
    ]


def find_masked(heads: Mapping[str, HeadSettings], differences: Iterable[Difference]) -> list[_Name]:
    """Return the other settings that may differ, because a part of them is masked on several heads."""
    settings = (setting for head in heads.values() for setting in head.settings)
    counts = Counter((setting["section"], setting["key"]) for setting in settings if "***" in setting["value"])
    shown = {(difference.section, difference.key) for difference in differences}
    return [name for name, count in counts.items() if count > 1 and name not in shown]


def _are_defaults(settings: Iterable[Setting]) -> bool:
    """A check that some heads lack then shows only the keys that the others have set."""
    found = {(setting["origin"], setting["value"]) for setting in settings}
    return len(found) <= 1 and all(origin == "default" for origin, _ in found)


def _normalize(value: str | None, own_names: Sequence[str]) -> frozenset[str] | None:
    """Return the items of a value, whose order has no effect, with one word for all names of its head."""
    if value is None:
        return None
    for name in sorted(own_names, key=len, reverse=True):
        value = re.sub(rf"(?<![\w.]){re.escape(name)}(?!\w)", "\0", value)
    return frozenset(value.split(", "))
