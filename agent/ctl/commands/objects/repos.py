"""cw-headctl repos: its options, and the list of the repositories."""

from argparse import ArgumentParser
from collections.abc import Iterator, Sequence

from msgspec import Struct

from agent.ctl.client.api import decode
from agent.ctl.commands.objects.formats import format_list_footer, format_size
from agent.ctl.commands.objects.lookup import list_objects
from agent.ctl.commands.objects.options import FILE_HELP, add_commands, add_field, add_flag
from agent.ctl.commands.objects.records import REPO, RecordedFile
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.shared.url_option import warn_of_url_list
from agent.ctl.display.blocks import Block, Extra, Table
from agent.ctl.display.result import Result


class RepoSummary(Struct, frozen=True):
    """The fields of a repository that the list shows."""

    name: str
    urls: list[str]
    disable: bool | list[bool]
    """One flag, or one for each URL."""
    iso: RecordedFile | None = None

    @property
    def is_disabled(self) -> bool:
        """Whether all of it is disabled. A URL without a flag is enabled."""
        if isinstance(self.disable, bool):
            return self.disable
        return len(self.disable) >= max(1, len(self.urls)) and all(self.disable)


class RepoList(Struct, frozen=True):
    """The repositories, sorted by name."""

    repos: Sequence[RepoSummary]
    platform_command: str | None


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl repos` alone lists the repositories."""
    set_command(parser, list_repos, scope="one head")
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_repos, "List the repositories", scope="one head")
    add_commands(commands, REPO, _add_fields)


def _add_fields(parser: ArgumentParser) -> None:
    add_field(parser, "iso", "FILE", f"its ISO; {FILE_HELP}")
    for field, what in (("urls", "its packages"), ("mirrors", "a list of mirrors"), ("keys", "a signing key")):
        text = f"the URL of {what}; repeat the option to give all of them"
        add_field(parser, field, "URL", text, action="append", type=warn_of_url_list)
    add_field(parser, "full_name", "TEXT", "its long name")
    add_flag(parser, "disable", "mark it as disabled")
    add_flag(parser, "check", "require a GPG signature check of its packages")
    add_flag(parser, "rhel_entitlement", "it needs a RHEL subscription")


def list_repos(arguments: Arguments) -> Result[RepoList]:
    """List the repositories."""
    listed = list_objects(arguments.agent, REPO)
    records = [stored.fields for stored in listed.objects]
    repos = [decode(stored.fields | stored.files, RepoSummary) for stored in listed.objects]
    return Result(RepoList(repos, listed.platform_command), _render_list, json=records)


def _render_list(listed: RepoList) -> Iterator[Block]:
    rows = []
    for repo in listed.repos:
        enabled = "no" if repo.is_disabled else "yes"
        rows.append((repo.name, enabled, _format_iso(repo.iso), " ".join(repo.urls) or None))
    yield Table(("name", "enabled", "iso", Extra("urls")), rows)
    yield from format_list_footer(REPO, listed.platform_command, is_empty=not rows)


def _format_iso(iso: RecordedFile | None) -> str | None:
    """Return the size of an ISO, or its name if no size is recorded."""
    if iso and iso.size is None:
        return iso.filename
    return format_size(iso)
