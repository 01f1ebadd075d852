"""The operators' group in /etc/group and in a directory service. tests/packaging/test_directory.py has a real one."""

import pytest

from agent.config.system_files import ADMIN_GROUP
from agent.ctl.host.unit_groups import check_admin_group


@pytest.mark.parametrize("in_directory", [None, 990])
def test_a_local_group_that_hides_no_other_number_is_no_finding(in_directory: int | None) -> None:
    assert check_admin_group({ADMIN_GROUP: 990}, in_directory) == []


@pytest.mark.parametrize(
    ("local", "in_directory", "program"),
    [
        ({}, 5000, "systemd-sysusers"),
        ({}, None, None),
        ({ADMIN_GROUP: 990}, 5000, "groupmod"),
        ({ADMIN_GROUP: 990, "printers": 5000}, 5000, None),
    ],
    ids=["only in the directory", "nowhere", "another number", "the number of a local group"],
)
def test_the_command_needs_a_number_that_is_known_and_free(
    local: dict[str, int], in_directory: int | None, program: str | None
) -> None:
    (finding,) = check_admin_group(local, in_directory)
    assert (finding.command and finding.command.split()[0]) == program
