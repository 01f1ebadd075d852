"""The system files that depend on the configuration."""

import fnmatch
import os
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from agent.base.host.selinux import is_enabled_or_configured
from agent.config import ApiConfig, Config, FilesConfig, ServicesConfig, StateConfig
from agent.config.sections import AuthConfig, EtcdConfig
from agent.config.system_files import (
    ETCD_DROP_IN,
    POLKIT_RULE,
    SERVICE_DROP_IN,
    SOCKET_DROP_IN,
    find_differences,
    find_unusable_value,
    render,
    store_group_id,
    unit_pattern_regex,
    without_allowed_units,
)


@pytest.mark.parametrize(
    ("pattern", "units"),
    [
        ("clusterware*.service", ["clusterware.service", "clusterware-dhcpd.service", "clusterware-x@a.b.service"]),
        ("httpd.service", ["httpd.service"]),
        ("httpd", ["httpd.service"]),
        ("db-?.service", ["db-1.service", "db-a.service"]),
        ("db-[12].service", ["db-1.service", "db-2.service"]),
        (r"srv-a\x2db.service", [r"srv-a\x2db.service"]),
    ],
)
def test_a_pattern_matches_units_like_a_shell_pattern(pattern: str, units: list[str]) -> None:
    for unit in units:
        assert re.search(unit_pattern_regex(pattern), unit)


@pytest.mark.parametrize(
    ("pattern", "unit"),
    [
        ("clusterware*.service", "notclusterware.service"),
        ("clusterware*.service", "clusterware-x.service/../../evil"),
        ("clusterware*.service", "clusterware-x.service\n"),
        ("httpd.service", "httpdXservice"),
        ("httpd.service", "httpd.service.d"),
        ("db-?.service", "db-12.service"),
        ("db-[12].service", "db-3.service"),
    ],
)
def test_a_pattern_matches_nothing_else(pattern: str, unit: str) -> None:
    # JavaScript's $ is the very end, Python's may stand before a last line feed.
    assert not re.search(unit_pattern_regex(pattern).replace("$", r"\Z"), unit)


@pytest.mark.parametrize(
    "bracket", ["[a-Z]", "[z-a]", "[]a]", "[a-]", "[--9]", r"[a\]", "[[a]", "[]", "[", "[a--]", "[*]"]
)
def test_polkit_reads_a_bracket_as_the_agent_does(bracket: str) -> None:
    regex = unit_pattern_regex(f"svc{bracket}")
    for character in "aZz09-._:@\\":
        unit = f"svc{character}.service"
        assert bool(re.search(regex, unit)) == fnmatch.fnmatchcase(unit, f"svc{bracket}.service")


@pytest.mark.parametrize(
    ("config", "key"),
    [
        (Config(auth=AuthConfig(ssh_key=Path("/etc/key\\"))), "[auth] ssh_key"),
        (Config(api=ApiConfig(socket=Path("/run/socket "))), "[api] socket"),
        (Config(etcd=EtcdConfig(binary=Path("/opt/bob's/etcd"))), "[etcd] binary"),
    ],
)
def test_a_value_that_a_unit_file_cannot_have_is_named(config: Config, key: str) -> None:
    assert str(find_unusable_value(config)).startswith(key)


def test_addresses_are_written_as_systemd_reads_them() -> None:
    drop_in = render(Config(api=ApiConfig(listen=("[fe80::1%eth0]:1", "10.0.0.1:1234"))))[SOCKET_DROP_IN]

    assert "ListenStream=[fe80::1]:1%%eth0\nListenStream=10.0.0.1:1234\n" in drop_in


def test_the_rule_names_the_configured_units_only() -> None:
    rule = render(Config(services=ServicesConfig(patterns=("chronyd.service",))))[POLKIT_RULE]

    assert r"/^chronyd\.service$/" in rule
    assert "/^clusterware[" not in rule


def test_the_agent_may_write_to_the_store_with_its_group() -> None:
    drop_in = render(Config(files=FilesConfig(root=Path("/srv/images of 50%"))), store_gid=48)[SERVICE_DROP_IN]

    assert 'ReadWritePaths="-/srv/images of 50%%"\n' in drop_in
    assert "SupplementaryGroups=48\n" in drop_in


@pytest.mark.uid0
@pytest.mark.parametrize("gid", [0, 2_000_000_001], ids=["root", "without a name"])
def test_the_agent_does_not_get_every_group(gid: int, tmp_path: Path) -> None:
    os.chown(tmp_path, -1, gid)

    assert "SupplementaryGroups" not in render(Config(), store_group_id(tmp_path))[SERVICE_DROP_IN]


@pytest.mark.root
def test_the_agent_keeps_a_group_without_a_name_while_the_store_has_it(tmp_path: Path) -> None:
    """Its directory service may be down."""
    units = SERVICE_DROP_IN.parents[1]
    drop_in = tmp_path / SERVICE_DROP_IN.relative_to(units)
    drop_in.parent.mkdir()
    drop_in.write_text(render(Config(), 2_000_000_001)[SERVICE_DROP_IN])
    os.chown(tmp_path, -1, 2_000_000_001)
    os.chown(drop_in.parent, -1, 2_000_000_002)
    code = "from agent.config.system_files import *; d = SERVICE_DROP_IN; print(*map(store_group_id, d.parents[:2]))"
    script = f'mount --no-mtab --bind "$0" {units}; exec "$@"'

    argv = ["unshare", "--mount", "sh", "-ec", script, str(tmp_path), sys.executable, "-c", code]

    assert subprocess.check_output(argv, text=True) == "None 2000000001\n"


@pytest.mark.uid0
def test_the_agent_does_not_get_the_group_of_a_link(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path)
    os.chown(tmp_path, -1, 1)
    os.lchown(tmp_path / "link", -1, 1)

    assert store_group_id(tmp_path) == 1
    assert store_group_id(tmp_path / "link") is None


def test_the_agent_may_write_to_another_state_directory() -> None:
    drop_in = render(Config(state=StateConfig(directory=Path("/srv/state"))))[SERVICE_DROP_IN]

    assert "ReadWritePaths=-/srv/state\n" in drop_in
    assert "ReadWritePaths=-/var/lib" not in drop_in


def test_the_sockets_are_the_configured_ones() -> None:
    config = Config(api=ApiConfig(listen=("[::]:1", "10.0.0.1:2"), socket=Path("/run/x.sock")))

    assert render(config)[SOCKET_DROP_IN].splitlines()[2:] == [
        "ListenStream=",
        "ListenStream=1",
        "ListenStream=10.0.0.1:2",
        "ListenStream=/run/x.sock",
        "Symlinks=/run/clusterware-head-agent.sock",
        "RemoveOnStop=yes",
    ]


def test_ipv4_and_ipv6_wildcards_can_be_combined() -> None:
    drop_in = render(Config(api=ApiConfig(listen=("0.0.0.0:1", "[::]:1"))))[SOCKET_DROP_IN]

    assert "ListenStream=[::]:1\n" in drop_in
    assert "BindIPv6Only=ipv6-only\n" in drop_in


def test_written_files_do_not_differ() -> None:
    written = render(Config())

    assert find_differences(Config(), lambda path: written[path]) == {}


def test_missing_and_changed_files_differ() -> None:
    written = render(Config()) | {SOCKET_DROP_IN: "other"}

    def read(path: Path) -> str:
        if path == SERVICE_DROP_IN:
            raise FileNotFoundError
        return written[path]

    assert find_differences(Config(), read) == {SERVICE_DROP_IN: None, SOCKET_DROP_IN: "other"}


@pytest.mark.parametrize(
    "why", [IsADirectoryError("it is a directory"), UnicodeDecodeError("utf-8", b"f\xfcr", 1, 2, "not UTF-8")]
)
def test_a_file_that_cannot_be_read_differs(why: Exception) -> None:
    written = render(Config())

    def read(path: Path) -> str:
        if path == SERVICE_DROP_IN:
            raise why
        return written[path]

    assert find_differences(Config(), read) == {SERVICE_DROP_IN: f"cannot be read: {why}"}


def test_a_changed_rule_is_found_without_reading_it() -> None:
    written = render(Config())
    changed = replace(Config(), services=ServicesConfig(patterns=("x.service",)))

    def read(path: Path) -> str:
        if path == POLKIT_RULE:
            raise PermissionError
        return written[path]

    assert find_differences(Config(), read) == {}
    assert list(find_differences(changed, read)) == [SERVICE_DROP_IN]


def test_primary_names_change_the_rule_and_no_setting_of_a_unit() -> None:
    plain, resolved = render(Config()), render(Config(), primaries=["chrony.service"])
    assert unit_pattern_regex("chrony.service") in resolved[POLKIT_RULE]
    assert unit_pattern_regex("chrony.service") not in plain[POLKIT_RULE]
    assert "chrony.service" in resolved[SERVICE_DROP_IN]
    differing = {path for path in plain if without_allowed_units(plain[path]) != without_allowed_units(resolved[path])}
    assert differing == {POLKIT_RULE}


def test_by_default_the_drop_in_of_etcd_changes_nothing() -> None:
    assert render(Config())[ETCD_DROP_IN].splitlines()[1:] == ["[Service]"]


def test_the_drop_in_of_etcd_has_another_peer_port() -> None:
    unit = (Path(__file__).parents[2] / "systemd/clusterware-head-agent-etcd.service").read_text()
    (reload,) = (line for line in unit.splitlines() if line.startswith("ExecReload="))
    drop_in = render(Config(etcd=EtcdConfig(peer_port=2380)))[ETCD_DROP_IN]
    assert drop_in.endswith(f"\nExecReload=\n{reload.replace(':52392', ':2380')}\n")


def test_the_drop_in_of_etcd_has_configured_paths() -> None:
    config = Config(state=StateConfig(directory=Path("/srv/my state")), etcd=EtcdConfig(binary=Path("/opt/etcd")))

    assert render(config)[ETCD_DROP_IN].splitlines()[1:] == [
        "[Unit]",
        "ConditionPathExists=",
        "ConditionPathExists=/srv/my state/etcd.yaml",
        "[Service]",
        "ExecCondition=",
        'ExecCondition=/usr/bin/test -e "/srv/my state/etcd.data/member/snap/db" -o -e "/srv/my state/etcd.begins"',
        'ExecCondition=/usr/bin/env sh -c ${VERSION_CHECK} sh "/srv/my state"',
        'ReadWritePaths="-/srv/my state"',
        "ExecStart=",
        'ExecStart=/opt/etcd --config-file "/srv/my state/etcd.yaml"',
    ]


@pytest.mark.parametrize(("target", "written"), [("disk", "disk"), ("two\nlines", "link"), ("\udcff", "link")])
def test_systemd_gets_the_target_of_a_linked_store_if_a_unit_can_have_it(tmp_path, target, written):
    (tmp_path / "link").symlink_to(target)

    drop_in = render(Config(files=FilesConfig(root=tmp_path / "link/store")), resolves_store=True)[SERVICE_DROP_IN]

    assert re.findall("ReadWritePaths=-(.*)", drop_in) == [f"{tmp_path}/{written}/store"]


@pytest.mark.parametrize("resolves_store", [False, True])
def test_either_form_is_current_and_only_a_resolved_link_gets_stale(tmp_path, resolves_store):
    link = tmp_path / "link"
    link.symlink_to("first")
    config = Config(files=FilesConfig(root=link))
    written = render(config, resolves_store=resolves_store)
    assert find_differences(config, written.__getitem__) == {}

    link.unlink()
    link.symlink_to("second")

    assert list(find_differences(config, written.__getitem__)) == ([SERVICE_DROP_IN] if resolves_store else [])


@pytest.mark.parametrize(
    ("files", "is_used"),
    [
        ({}, False),
        ({"enforce": "0"}, True),
        ({"enforce": "1", "config": "SELINUX=disabled\n"}, True),
        ({"config": "# SELINUX=enforcing\nSELINUX=disabled\nSELINUXTYPE=enforcing\n"}, False),
        ({"config": "SELINUXTYPE=targeted\nSELINUX=enforcing\n"}, True),
        ({"config": 'SELINUX="Permissive" # for now\n'}, True),
    ],
)
def test_selinux_counts_if_it_is_enabled_or_will_be(tmp_path, files, is_used):
    for name, text in files.items():
        (tmp_path / name).write_text(text)

    assert is_enabled_or_configured(tmp_path / "enforce", tmp_path / "config") is is_used
