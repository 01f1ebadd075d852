"""A head that continues alone keeps some of the cluster's records."""

from agent.records.cluster_records import CLUSTER_RECORD_UID, select_standalone_records
from agent.records.record import Kind, Record

ME, OTHER, IMAGE = "a" * 32, "b" * 32, "c" * 32


def test_a_head_alone_keeps_its_own_record_and_the_objects() -> None:
    own = Record(Kind.HEAD, ME, 3, {"ssh_public": "k", "peer_url": "https://192.0.2.1:52392", "evicted": True})
    image = Record(Kind.IMAGE, IMAGE, 4, {"name": "i"}, "i")
    release = Record(Kind.RELEASE, IMAGE, 4, {"names": ["old.img"]})
    gone = [
        Record(Kind.CLUSTER, CLUSTER_RECORD_UID, 1, {"id": "old"}),
        Record(Kind.HEAD, OTHER, 2, {"ssh_public": "k"}),
        Record(Kind.TOKEN, "d" * 16, 5, {}),
        Record(Kind.VERDICT, OTHER, 6, {}),
        Record(Kind.LOCK, "housekeeping", 7, {}),
    ]

    kept = select_standalone_records([*gone, own, image, release], ME, {"id": "new"})

    assert {(record.kind, record.uid) for record in kept} == {
        (Kind.CLUSTER, CLUSTER_RECORD_UID),
        (Kind.HEAD, ME),
        (Kind.IMAGE, IMAGE),
        (Kind.RELEASE, IMAGE),
    }
    bodies = {record.kind: record.body for record in kept}
    assert bodies[Kind.CLUSTER] == {"id": "new"}
    assert bodies[Kind.HEAD] == {"ssh_public": "k"}
    assert bodies[Kind.IMAGE] == image.body
