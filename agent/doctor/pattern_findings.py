"""Findings about patterns of the configuration that match nothing. They are usually mistyped."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase

from agent.doctor.finding import Finding, warning


def check_keep_patterns(unmatched: Sequence[str]) -> list[Finding]:
    """Return a finding for each part of `files.keep` that matches no file."""
    todo = "correct or remove it in [files] keep, then run `systemctl reload clusterware-head-agent`"
    return [warning("files to keep", part, "matches no file, so it protects nothing", todo) for part in unmatched]


def check_service_patterns(patterns: Sequence[str], units: Collection[str]) -> list[Finding]:
    """Return a finding for each pattern that matches none of the names and aliases of the units."""
    todo = "install the service, or correct [services] patterns and run `cw-headctl setup`"
    return [
        warning("service patterns", pattern, "matches no service, so it supervises nothing", todo)
        for pattern in patterns
        if (whole := f"{pattern.removesuffix('.service')}.service") != "*.service"
        and not any(fnmatchcase(unit, whole) for unit in units)
    ]
