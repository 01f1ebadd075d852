"""cw-headctl repos ls."""

from __future__ import annotations

from agent.ctl.client.api import decode
from agent.ctl.commands.objects.lookup import list_objects
from agent.ctl.commands.objects.records import REPO
from agent.ctl.commands.objects.repos import views
from agent.ctl.commands.objects.repos.results import RepoList, RepoSummary
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.result import Result


def list_repos(arguments: Arguments) -> Result[RepoList]:
    """List the repositories."""
    listed = list_objects(arguments.agent, REPO)
    records = [stored.fields for stored in listed.objects]
    repos = [decode(stored.fields | stored.files, RepoSummary) for stored in listed.objects]
    return Result(RepoList(repos, listed.platform_command), views.repo_list, json=records)
