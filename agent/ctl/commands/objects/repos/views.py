"""The output of `repos ls`."""

from __future__ import annotations

from collections.abc import Iterator

from agent.ctl.commands.objects.formats import format_list_footer, format_size
from agent.ctl.commands.objects.records import REPO, RecordedFile
from agent.ctl.commands.objects.repos.results import RepoList
from agent.ctl.display.blocks import Block, Extra, Table


def repo_list(listed: RepoList) -> Iterator[Block]:
    """Render the repositories."""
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
