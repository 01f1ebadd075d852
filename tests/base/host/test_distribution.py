"""The commands that install what pip cannot bring."""

import shlex
import tomllib
from dataclasses import replace
from pathlib import Path

from agent.base.host.distribution import BINDINGS, Interpreter, bindings_command, find_packages

VENV = Interpreter("/opt/a b/bin/python", True, "/opt/a b", sees_system_packages=True, has_pip=True)  # noqa: FBT003
DEBIAN, RHEL = find_packages(["ubuntu", "debian"]), find_packages(["rocky", "rhel", "centos", "fedora"])


def advised(python, packages):
    return str(bindings_command(python, packages))


def test_the_distribution_has_the_bindings_for_its_own_python():
    assert advised(VENV, DEBIAN) == "sudo apt-get install python3-gi python3-systemd"
    assert advised(VENV, RHEL) == "sudo dnf install python3-gobject-base python3-systemd"


def test_an_isolated_environment_is_opened_to_the_distributions_packages():
    second = advised(replace(VENV, sees_system_packages=False), DEBIAN).split(" && ")[1]
    assert shlex.split(second)[1:] == ["-m", "venv", "--system-site-packages", "--without-pip", "/opt/a b"]


def test_another_python_compiles_them():
    headers, pip = advised(replace(VENV, is_distributions=False), RHEL).split(" && ")
    assert "gobject-introspection-devel" in headers.split()
    assert shlex.split(pip) == ["/opt/a b/bin/python", "-m", "pip", "install", *BINDINGS]


def test_an_environment_without_pip_gets_it_first():
    _, bootstrap, pip = advised(replace(VENV, is_distributions=False, has_pip=False), DEBIAN).split(" && ")
    assert shlex.split(bootstrap) == ["/opt/a b/bin/python", "-m", "ensurepip"]
    assert shlex.split(pip)[:4] == ["/opt/a b/bin/python", "-m", "pip", "install"]


def test_an_unknown_distribution_gets_the_command_of_pip():
    assert shlex.split(advised(VENV, find_packages(["nixos"])))[1:] == ["-m", "pip", "install", *BINDINGS]


def test_pip_installs_the_versions_of_the_extra():
    project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]
    assert tuple(project["optional-dependencies"]["systemd"]) == BINDINGS
