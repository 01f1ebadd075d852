"""The values that `setup` returns, and that its views render."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from agent.config import Config
from agent.config.description import Setting
from agent.doctor.finding import Finding


class Setup(NamedTuple):
    """What `setup` has changed, and the state of the head afterwards."""

    done: Sequence[str]
    config: Config
    kept: Sequence[Setting]
    """The values that are neither the site's nor the defaults. Whoever removes a key may expect its default."""
    findings: Sequence[Finding] = ()
    is_existing_site: bool = False
    """The store is new to the agent, and has files."""


class Uninstallation(NamedTuple):
    """What `setup --remove` has changed, and the paths that stay."""

    done: Sequence[str]
    kept: Sequence[str | Path]
