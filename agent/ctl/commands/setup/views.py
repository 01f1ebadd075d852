"""The output of cw-headctl setup, and the values that it renders."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from agent.config import Config
from agent.config.description import Setting
from agent.ctl.commands.config.views import name_setting
from agent.ctl.commands.shared.findings import format_findings, summarize
from agent.ctl.display.blocks import Block, Diagnostic, Line
from agent.ctl.host.applied_config import format_warnings
from agent.doctor.finding import Finding, Level
from agent.files.existing_site import GUIDE

_PLATFORM_GUIDE = '"On a ClusterWare head" in the manual'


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


def started(setup: Setup) -> Iterator[Block]:
    """Render the changes, and the problems that the doctor has found."""
    yield from setup.done
    yield from _format_notes(setup)
    yield from format_findings(finding for finding in setup.findings if finding.level is not Level.OK)
    yield summarize(setup.findings)


def prepared(setup: Setup) -> Iterator[Block]:
    """Render the changes to a system that is not booted, such as an image."""
    yield from setup.done
    if not setup.done:
        yield "Nothing to do. The agent starts when this system boots"
    yield from _format_notes(setup)


def not_installed(_: None) -> Iterator[Block]:
    """Render a removal that has nothing to do."""
    yield "Nothing to remove: the agent is not set up."


def uninstalled(result: Uninstallation) -> Iterator[Block]:
    """Render what was removed, and what stays."""
    yield from result.done
    yield f"Kept {', '.join(map(str, result.kept))}, the user and the groups"


def _format_notes(setup: Setup) -> Iterator[Line]:
    for setting in setup.kept:
        yield f"Kept {name_setting(setting)} = {setting['value']} in {setting['origin']}"
    yield from format_warnings(setup.config)
    if setup.is_existing_site and setup.done:
        has_platform = setup.config.needs_platform_url or setup.config.files.platform_url
        yield Diagnostic(
            f"{setup.config.files.root} already has files, and the agent may not know which of them nodes need. "
            f"Before you remove any, see {_PLATFORM_GUIDE if has_platform else GUIDE}."
        )
