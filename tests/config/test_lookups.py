"""Which directory services know the groups. tests/packaging/test_directory.py has a real one."""

import pytest

from agent.config.lookups import list_directory_sources


@pytest.mark.parametrize(
    ("nsswitch", "group_file", "sources"),
    [
        ("", "", []),
        ("group: files # ldap", "+:::", []),
        ("group: sss [NOTFOUND=return] files systemd", "", ["sss", "systemd"]),
        ("group: compat", "root:x:0:\n+:::\n", ["nis"]),
        ("group: compat systemd", "+\n", ["nis", "systemd"]),
        ("group: compat\ngroup_compat: ldap", "+admins:::\n", ["ldap"]),
        ("group: compat", "root:x:0:\n", []),
        ("group: compat", "+admins2:::\n", []),
        ("group: compat", "-admins:::\n+:::\n", []),
        ("group: compat", "-others:::\n+:::\n", ["nis"]),
    ],
)
def test_compat_stands_for_a_directory_if_it_imports_the_group(
    nsswitch: str, group_file: str, sources: list[str]
) -> None:
    assert list_directory_sources("admins", nsswitch, group_file) == sources
