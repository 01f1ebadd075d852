"""RHEL's SELinux policy runs the programs of the units outside systemd's own domain.

A service gets the unconfined domain of services only through a program of the type bin_t. Which type a program has
follows from its path. The rules are those of fedora-selinux/selinux-policy, in the files named below.
"""

import re
from pathlib import Path

import pytest

from agent.config import Config, system_files
from agent.config.sections import EtcdConfig

UNITS = Path(__file__).parents[2] / "systemd"
RULES = {
    # corecommands.fc
    r"/usr/(.*/)?bin(/.*)?": "bin_t",
    r"/usr/(.*/)?sbin(/.*)?": "bin_t",
    r"/usr/lib(.*/)?bin(/.*)?": "bin_t",
    r"/usr/libexec(/.*)?": "bin_t",
    r"/opt/(.*/)?bin(/.*)?": "bin_t",
    # libraries.fc
    r"/usr/(.*/)?lib(/.*)?": "lib_t",
    r"/usr/lib/.*": "lib_t",
    # systemd.fc
    r"/usr/bin/systemctl": "systemd_systemctl_exec_t",
    # files.fc
    r"/usr/.*": "usr_t",
    r"/opt/.*": "usr_t",
}
"""The rules that can apply to a path of ours: a regular expression for the whole path, and the type."""


def type_of(path: str) -> str:
    """The type of a program, by the most specific rule: without wildcards, then the longest literal beginning."""
    if path.startswith(("/bin/", "/sbin/", "/lib/")):
        path = f"/usr{path}"  # file_contexts.subs_dist

    def rank(rule: str) -> tuple[bool, int, int]:
        literal = re.split(r"[.^$?*+|\[({]", rule, maxsplit=1)[0]
        return literal == rule, len(literal), len(rule)

    return RULES[max((rule for rule in RULES if re.fullmatch(rule, path)), key=rank)]


def started(text: str) -> set[str]:
    """The programs of a unit's Exec lines."""
    return set(
        re.findall(r"^Exec(?:Condition|Start|StartPre|StartPost|Reload|Stop|StopPost)=[-@:+!]*(/\S+)", text, re.M)
    )


@pytest.mark.parametrize("unit", sorted(UNITS.glob("*.service")), ids=lambda unit: unit.name)
def test_every_program_of_a_unit_has_a_type_that_leads_to_a_domain_for_it(unit: Path) -> None:
    programs = started(unit.read_text())

    types = {type_of(program) for program in programs}

    # systemctl stays in systemd's domain, which may enable and disable units.
    assert types == ({"systemd_systemctl_exec_t"} if "able@" in unit.name else {"bin_t"})


def test_the_etcd_of_the_configuration_is_such_a_program_too() -> None:
    drop_in = system_files.render(Config(etcd=EtcdConfig(binary=Path("/opt/etcd/bin/etcd"))))[system_files.ETCD_DROP_IN]

    assert {type_of(program) for program in started(drop_in)} == {"bin_t"}


@pytest.mark.parametrize("path", ["/usr/lib/clusterware-head-agent/agent", "/usr/lib/clusterware-head-agent/bin/agent"])
def test_a_program_below_usr_lib_is_taken_for_a_library(path: str) -> None:
    assert type_of(path) == "lib_t"
