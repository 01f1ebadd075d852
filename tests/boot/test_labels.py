"""Wrong SELinux labels of boot sets. Root can write labels without SELinux, and a file stands for its mode."""

import os
import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from agent.boot.directory import BootDirectory
from agent.boot.findings import check_outcome
from agent.boot.keeper import RoundResult
from agent.boot.labels import WrongLabel, relabel_command
from agent.boot.plan import Plan
from agent.boot.survey import count_heads
from agent.boot.wire import ServedSet, ServedSets
from agent.ctl.commands.objects.results import Rollout
from agent.ctl.commands.objects.views import finished_rollout

PLAN = Plan("uid", "compute", {"kernel": "kernels/vmlinuz"}, "", "1", None)
KERNEL = "store/kernels/vmlinuz"
URL = "http://head/boot"


def find_problems(place, types, mode="1"):
    """Label the paths of an active set, in a store behind a link."""
    (place / KERNEL).parent.mkdir(parents=True)
    (place / KERNEL).touch()
    (place / KERNEL).chmod(0o644)
    (place / "store/unused").touch()
    (place / "link").symlink_to("store")
    if mode:
        (place / "enforce").write_text(mode)
    directory = BootDirectory(place / "boot", place / "link", place / "enforce")
    directory.update([PLAN], {}, URL, monotonic=float, min_age=None)
    for path, name in types.items():
        os.setxattr(place / path, "security.selinux", f"system_u:object_r:{name}:s0\0".encode(), follow_symlinks=False)
    update = directory.update([PLAN], {}, URL, monotonic=float, min_age=None)
    assert [state.problem for state in update.states] == [None]
    findings = check_outcome(RoundResult(0, replace(update, closed=())), directory.root)
    return [finding for finding in findings if finding.level != "ok"]


@pytest.mark.uid0
@pytest.mark.parametrize(
    ("types", "restored", "adds_rule"),
    [
        ({KERNEL: "admin_home_t"}, KERNEL, False),
        ({KERNEL: "user_tmp_t", "store/kernels": "user_tmp_t"}, "store/kernels", False),
        ({KERNEL: "var_t", "store": "httpd_sys_rw_content_t"}, KERNEL, False),
        ({"store/kernels": "unlabeled_t"}, "store/kernels", False),
        ({KERNEL: "var_t", "store": "var_t"}, "store", True),
        ({"store": "unlabeled_t"}, "store", True),
        ({"store": "mnt_t"}, "store", True),
        ({"store": "user_home_t"}, "store", True),
        ({"boot": "default_t"}, "boot", True),
        ({"boot/compute": "var_t"}, "boot/compute", False),
        ({"boot/compute/boot.ipxe": "var_t"}, "boot/.sets/*/boot.ipxe", False),
        ({"boot/compute/kernel": "var_t"}, "boot/.sets/*/kernel", False),
    ],
)
def test_a_wrong_label_is_a_warning_with_its_correction(tmp_path, types, restored, adds_rule):
    (finding,) = find_problems(tmp_path, types)

    assert (finding.level, finding.cause, len(finding.items)) == ("warning", "boot-label", 1)
    (path,) = tmp_path.glob(restored)
    assert finding.command.endswith(f"restorecon -R {path}")
    assert finding.command.startswith("semanage") == adds_rule
    assert ("a rule of your own" in finding.todo) == adds_rule


@pytest.mark.uid0
@pytest.mark.parametrize(
    ("types", "mode"),
    [
        ({KERNEL: "admin_home_t"}, "0"),
        ({KERNEL: "admin_home_t"}, None),
        ({KERNEL: "nfs_t", "store": "site_var_t", "boot": "httpd_sys_content_t"}, "1"),
        ({".": "var_t", "link": "var_t", "store/unused": "admin_home_t"}, "1"),
    ],
)
def test_other_modes_types_and_files_raise_nothing(tmp_path, types, mode):
    assert find_problems(tmp_path, types, mode) == []


@pytest.mark.release
@given(st.text(st.characters(codec="utf-8", exclude_characters="/\0")))
def test_the_rule_matches_only_its_directory(name):
    tree = Path(f"/srv/a.{name}")

    pattern = relabel_command([WrongLabel(tree, "var_t", tree)]).words[-1].encode("ascii")

    assert pattern.split() == [pattern]
    paths = (tree, tree / "file", f"{tree}x", f"/srv/ax{name}")
    assert [bool(re.fullmatch(pattern, os.fsencode(path))) for path in paths] == [True, True, False, False]


def test_wait_does_not_say_that_a_head_serves_a_mislabelled_set():
    answers = {uid: ServedSets(URL, {"uid": ServedSet("1", is_mislabelled=uid == "b")}) for uid in "ab"}

    _, active, warning = map(str, finished_rollout(Rollout(2, [count_heads(PLAN, answers, {})])))

    assert active == "The boot set of compute is active on 2 heads."
    assert re.fullmatch("Warning: .*SELinux.* cw-headctl --head b doctor", warning)
