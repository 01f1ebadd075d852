"""The playbooks of docs/how-to/ansible.md, run by ansible-core against three booted heads."""

import hashlib
import json
import os
import re
import shlex
import subprocess
import textwrap

import pytest

from tests.support.booted.installing import platform, use_fips_host_key
from tests.support.documents import ROOT
from tests.support.heads.cluster import ETCD, Cluster
from tests.support.heads.head import UNIT, wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]

PAGE = (ROOT / "docs/how-to/ansible.md").read_text()
TOKEN = re.compile(r"eyJ[\w-]+\.eyJ")


def block(language, after=""):
    """Return the first block of code that follows a text."""
    return textwrap.dedent(re.search(rf"{after}.*?```{language}\n(.*?)```", PAGE, re.DOTALL)[1])


def write_ssh(path, heads):
    """Write a stand-in for ssh, because the heads have no sshd. Its last arguments are the host and the command."""
    cases = "".join(f'{head.name}) exec {shlex.join(head.argv("sh", "-c"))} "$2" ;;\n' for head in heads)
    path.write_text(f'#!/bin/sh\nshift $(($# - 2))\ncase "$1" in\n{cases}esac\nexit 255\n')
    path.chmod(0o755)


def play(directory, playbook):
    """Save and run a playbook. Return its exit status and its most verbose output."""
    (directory / playbook).write_text(block("yaml", after=playbook))
    settings = {
        "HOME": directory / "ansible",
        "SSH_EXECUTABLE": directory / "ssh",
        "SSH_TRANSFER_METHOD": "piped",
        "PIPELINING": "1",
        "PYTHON_INTERPRETER": "/usr/bin/python3",
        "REMOTE_USER": "root",
        "VERBOSITY": "3",
    }
    environment = {**os.environ, "LC_ALL": "C.UTF-8", **{f"ANSIBLE_{key}": str(one) for key, one in settings.items()}}
    program, *words = re.search(f"ansible-playbook .* {playbook}", PAGE)[0].split()
    argv = [ROOT / "build/ansible/bin" / program, *words]
    done = subprocess.run(
        argv, cwd=directory, env=environment, input="", capture_output=True, text=True, timeout=900, check=False
    )
    assert not TOKEN.search(done.stdout + done.stderr)
    return done.returncode, done.stdout + done.stderr


def count_changes(directory, playbook="heads.yml"):
    status, output = play(directory, playbook)
    assert status == 0, output[-6000:]
    return [int(count) for count in re.findall(r"(?m)^head\d +: ok=\d+ +changed=(\d+)", output)]


def describe(head):
    """Return what a change would show in: the runs of the agent and of etcd, the cluster, and the tokens."""
    info = head.api("GET", "/head/peerurl").data
    tokens = json.loads(head.run("cw-headctl", "token", "ls", "--json").stdout)
    return info["run"], head.show(ETCD, "MainPID"), info["cluster"], tokens


def check_upload(directory, head):
    """The kernel arrives intact, only a new one is a change, and no request causes a warning."""
    old = bytes(range(256)) * 20_000 + b"\r\n\n"
    for kernel, changes in ((old, 2), (old, 0), (old[1:], 1)):
        (directory / "vmlinuz").write_bytes(kernel)
        assert count_changes(directory, "kernel.yml") == [changes]
        (bootconfig,) = head.api("GET", "/bootconfig/compute").data.values()
        assert bootconfig["kernel"]["chksum"] == f"sha256:{hashlib.sha256(kernel).hexdigest()}"
    assert "/bootconfig" not in head.run("journalctl", "--priority=warning", "--output=export").stdout


@pytest.fixture
def three(bare):
    heads = bare.boot_all(*block("ini").split()[1:])
    for head in heads:  # They have all that they need, and apt takes seconds to read the lists of packages.
        head.write("/etc/apt/apt.conf.d/no-lists", 'Dir::Etc { SourceList "/dev/null"; SourceParts "/dev/null"; };\n')
    yield heads
    for head in heads:
        head.crash()
    bare.shut_down_all(heads)


def test_the_playbook_forms_a_cluster_and_a_second_run_changes_nothing(bare, three, current, tmp_path):
    platform(three[1])  # On this head, the package starts the agent. The others get a uid from `setup`.
    use_fips_host_key(three[2])
    (tmp_path / "inventory").write_text(block("ini"))
    (tmp_path / current.name).symlink_to(current)
    write_ssh(tmp_path / "ssh", three)

    assert count_changes(tmp_path) == [5, 7, 7]

    for head in three:
        assert [one["state"] for one in head.api("GET", "/heads").data.values()] == ["up"] * 3
        assert not TOKEN.search(head.run("journalctl", "--all", "--output=export").stdout)
    wait_for(lambda: Cluster(bare, three).voters() == 3 and all(head.processes(ETCD) for head in three), "etcd", 60)
    before = [describe(head) for head in three]

    assert count_changes(tmp_path) == [0, 0, 0]

    assert [describe(head) for head in three] == before
    check_upload(tmp_path, three[0])
    join = three[2].run("cw-headctl", "token", "--join").stdout.strip()
    assert json.loads(three[1].run("sh", "-c", f"{join} --json").stdout)["changed"] is False
    three[1].systemctl("disable", UNIT)
    assert [json.loads(three[1].run("cw-headctl", "setup", "--json").stdout)["changed"] for _ in "12"] == [True, False]
