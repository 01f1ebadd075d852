"""An administrator who runs what `status` recommends. No command may lose a record without a warning."""

import re

from tests.histories.site import PATIENCE, ctl, findings, get, has_quorum, images, join, says_removed
from tests.support.heads.head import wait_for

_WARNING = re.compile("are lost|discards|would replace")


def find_advice(head, command):
    return next((one["todo"] for one in findings(head) if command in f"{one['detail']} {one['todo']}"), None)


def recover_if_advised(head, acknowledged):
    """Give up on the heads that are off. Returns whether the head has continued alone."""
    if says_removed(head) or find_advice(head, "cw-headctl database recover") is None:
        return False
    before = images(head)
    done = ctl(head, "database", "recover", "--yes")
    if done.returncode:
        assert has_quorum(head) or "joining or leaving" in done.stderr, done.stderr
        return False
    assert before <= images(head)
    assert acknowledged <= images(head) or _WARNING.search(done.stderr), done.stderr
    return True


def join_as_advised(head, sponsor):
    """Run the printed command, and then whatever its refusal asks for."""

    def is_joined():
        if get(head, "/head/join"):  # An interrupted change waits for heads that have gone.
            ctl(head, "join", "--abort")
            recover_if_advised(head, set())
        before = images(head)
        done = join(head, sponsor)
        if done.returncode == 0:
            assert before <= images(head), f"the join of {head.name} has discarded records unasked"
        elif "cw-headctl leave" in done.stderr:
            if eviction := re.search(r"cw-headctl (heads evict \w+)", ctl(head, "leave", "--yes").stderr):
                ctl(head, *eviction[1].split(), "--yes")
        elif "--force" in done.stderr:
            assert _WARNING.search(done.stderr) or "discard its records" in done.stderr, done.stderr
            done = join(head, sponsor, "--force")
            assert done.returncode or not before or "backup" in done.stderr, done.stderr
        return done.returncode == 0

    wait_for(is_joined, f"{head.name} to join", PATIENCE, 2)
