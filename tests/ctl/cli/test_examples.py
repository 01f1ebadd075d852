"""The values in the examples of the help pass the agent's checks. test_help.py has the checks of the parser."""

import shlex

import pytest

from agent.base.checksums import parse_sha256
from agent.config.values import duration
from agent.ctl.cli.examples import EXAMPLES
from agent.ctl.cli.parser import parse_arguments
from agent.heads.routes import MAINTENANCE_DURATION
from agent.images.prune import pruned_records
from agent.records import backup_directory
from agent.services.routes import PAUSE_DURATION
from agent.tokens.routes import LIFESPAN
from agent.tokens.token_id import TOKEN_ID
from agent.web.request.token_claims import PERMISSIONS

CHECKS = {
    ("database remove-backup", "name"): backup_directory._NAME_PATTERN.fullmatch,
    ("database restore", "file"): backup_directory._NAME_PATTERN.fullmatch,
    ("heads maintenance", "for"): MAINTENANCE_DURATION.parse,
    ("images prune", "older_than"): duration().parse,
    ("images restore", "prune"): pruned_records._ID.fullmatch,
    ("join", "ca_sha256"): parse_sha256,
    ("logs", "since"): duration().parse,
    ("services logs", "since"): duration().parse,
    ("services pause", "for"): PAUSE_DURATION.parse,
    ("token make", "lifespan"): LIFESPAN.parse,
    ("token make", "more_permissions"): lambda lists: set(",".join(lists).split(",")) <= set(PERMISSIONS),
    ("token revoke", "id"): TOKEN_ID.fullmatch,
}
"""The arguments that have a fixed form, and that the parser passes on unchecked."""


@pytest.mark.parametrize(("command", "argument"), CHECKS)
def test_a_value_has_the_form_that_the_agent_accepts(command, argument):
    lines = [example.replace("\\\n", "").partition("cw-headctl ")[2] for example in EXAMPLES[command]]
    values = [value for line in lines if (value := getattr(parse_arguments(shlex.split(line)), argument))]

    assert values
    for value in values:
        assert CHECKS[command, argument](value), value


def test_no_value_is_abbreviated():
    assert [example for examples in EXAMPLES.values() for example in examples if "..." in example] == []
