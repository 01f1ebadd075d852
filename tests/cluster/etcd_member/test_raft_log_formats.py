"""A member is replaced as a learner only on the evidence of an intact log. The files are made here, without etcd."""

from pathlib import Path

import pytest

from agent.cluster.etcd_member.raft_log import is_raft_learner

MEMBER = 7
ADD_VOTER, ADD_LEARNER = 0, 3


def frame(record: bytes) -> bytes:
    return len(record).to_bytes(8, "little") + record


def entry(index: int, change: int | None = None, member: int = MEMBER) -> bytes:
    """Return the record of an entry. Without `change`, it is an ordinary write."""
    fields = b"\x18%c" % index
    if change is not None:
        fields += b"\x08\x01\x22\x04\x10%c\x18%c" % (change, member)
    return frame(b"\x08\x02\x1a%c%b" % (len(fields), fields))


@pytest.mark.parametrize(
    ("log", "is_learner"),
    [
        pytest.param([entry(1, ADD_LEARNER), entry(2)], True, id="learner"),
        pytest.param([entry(1, ADD_LEARNER), entry(2, ADD_VOTER)], False, id="promoted"),
        pytest.param([entry(1, ADD_VOTER), entry(2, ADD_LEARNER, member=8)], False, id="another learner"),
        pytest.param([entry(1, ADD_LEARNER), entry(2, ADD_VOTER), entry(2)], True, id="promotion overwritten"),
        pytest.param([entry(1, ADD_LEARNER)], None, id="log ends early"),
        pytest.param([entry(1, ADD_LEARNER), entry(2), frame(b"\x12\x05a")], None, id="truncated field"),
        pytest.param([entry(1, ADD_LEARNER), entry(2), frame(b"\x08\x80")], None, id="truncated integer"),
        pytest.param([entry(1, ADD_LEARNER), entry(2), (2**25).to_bytes(8, "little")], None, id="huge record"),
    ],
)
def test_the_last_change_of_an_intact_log_counts(tmp_path: Path, log: list[bytes], *, is_learner: bool | None) -> None:
    (tmp_path / "member/wal").mkdir(parents=True)
    (tmp_path / "member/wal/0-0.wal").write_bytes(b"".join(log))
    assert is_raft_learner(tmp_path, MEMBER, 2) is is_learner
