"""Lists the values of a configuration, and where each comes from."""

from typing import TypedDict

from agent.config.sections import SECTIONS, keys
from agent.config.whole import Config


class Setting(TypedDict):
    """`value` is written as in the file. `origin` is a file with its line or key, or `default`."""

    section: str
    key: str
    value: str
    origin: str


def describe(config: Config) -> list[Setting]:
    """Return every key, in the order of the shipped file."""
    sections = {name: getattr(config, name) for name in SECTIONS}
    sections |= {f"check {name}": check for name, check in config.checks.items()}
    return [
        Setting(
            section=section,
            key=key,
            value=spec.metadata["kind"].format(getattr(values, key)),
            origin=config.origins.get(f"{section}.{key}", "default"),
        )
        for section, values in sections.items()
        for key, spec in keys(section.partition(" ")[0]).items()
    ]
