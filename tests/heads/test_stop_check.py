"""Whether a head may be shut down."""

import pytest

from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.stop_check import check_stop, reason_not_to_interrupt
from agent.heads.wire import StopObstacle
from agent.tls.certificate_authority import make_ca
from agent.tls.cluster_members import Head


@pytest.mark.parametrize(
    ("cluster", "obstacle"),
    [
        (["voter"], None),
        ([""], None),
        (["voter", "by-hand down"], None),
        (["voter", "voter"], None),
        (["voter", "voter silent"], StopObstacle.QUORUM),
        (["voter", "voter leaving"], StopObstacle.QUORUM),
        (["voter", "learner"], StopObstacle.ONLY_VOTER),
        (["voter", "leaving"], StopObstacle.ONLY_VOTER),
        (["voter", "leaving down"], StopObstacle.LAST_HEAD),
        (["learner", "voter"], StopObstacle.VOTE_DUE),
        (["leaving down", "voter"], None),
        (["voter", "voter", "voter"], None),
        (["voter", "voter", "voter silent"], StopObstacle.QUORUM),
        (["voter", "voter", "voter down"], StopObstacle.QUORUM),
        (["voter", "voter", "voter leaving"], StopObstacle.QUORUM),
        (["voter down silent", "voter", "voter"], None),
        (["voter", "voter", "voter down silent", "learner"], StopObstacle.QUORUM),
        (["learner", "voter", "voter", "voter down silent"], None),
        (["voter", "voter", "voter", "voter", "voter down silent"], None),
        (["voter", "voter", "voter", "voter silent", "voter down silent"], StopObstacle.QUORUM),
        (["voter", "voter", "voter witness"], None),
        (["voter", "voter down silent", "voter witness"], StopObstacle.LAST_HEAD),
        (["voter", "voter", "voter shutting-down"], StopObstacle.QUORUM),
        (["voter", "voter", "voter witness shutting-down"], StopObstacle.QUORUM),
        (["voter", "voter shutting-down"], StopObstacle.LAST_HEAD),
        (["voter", "voter", "voter", "learner shutting-down"], None),
        (["voter", "voter", "voter", "voter", "voter shutting-down"], None),
        (["", ""], None),
        (["", "down"], StopObstacle.LAST_HEAD),
    ],
    ids=str,
)
def test_first_head_may_stop_if_the_others_work_on(cluster: list[str], obstacle: StopObstacle | None) -> None:
    words = {str(number): text.split() for number, text in enumerate(cluster)}
    heads = {
        uid: Head(
            ssh_public="key",
            version=None if "by-hand" in said else "0.3.0",
            peer_url=None if "leaving" in said else f"https://{uid}",
            witness="witness" in said,
        )
        for uid, said in words.items()
    }
    members = [
        EtcdMemberStatus(uid, f"https://{uid}", "voter" in said, healthy="silent" not in said)
        for uid, said in words.items()
        if {"voter", "learner"} & set(said)
    ]

    up = [uid for uid, said in words.items() if "down" not in said]
    shutting_down = [uid for uid, said in words.items() if "shutting-down" in said]

    result = check_stop("0", heads, up, members, shutting_down=shutting_down)

    assert (result.ok, result.obstacle) == (obstacle is None, obstacle)


@pytest.mark.parametrize(
    ("others", "must_wait"),
    [
        ([], False),
        (["learner"], False),
        (["voter"], False),
        (["voter silent"], True),
        (["voter", "voter"], False),
        (["voter", "voter silent"], True),
        (["voter", "voter moved"], True),
        (["voter", "voter rotating"], True),
        (["voter", "voter", "voter", "voter silent"], False),
    ],
    ids=str,
)
def test_planned_work_waits_until_the_other_voters_suffice(others: list[str], *, must_wait: bool) -> None:
    heads, members = {}, []
    for uid, said in zip("abcde", ["voter", *others], strict=False):
        cas = make_ca(uid).certificate_pem + make_ca(uid).certificate_pem if "rotating" in said else None
        heads[uid] = Head("key", ca_pem=cas, version="0.3.0", peer_url="https://new" if "moved" in said else uid)
        members.append(EtcdMemberStatus(uid, uid, "voter" in said, healthy="silent" not in said))
    assert (reason_not_to_interrupt("a", heads, members) is not None) == must_wait


def test_no_head_may_stop_without_a_quorum() -> None:
    heads = {uid: Head(ssh_public="key", version="0.3.0") for uid in "abc"}
    assert check_stop("a", heads, "abc", None).obstacle is StopObstacle.NO_QUORUM
