"""A clean of the database handles only the alarm NOSPACE. etcd is a fake."""

from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.maintenance import DISARM, NOSPACE, EtcdMaintenance
from agent.records.etcd.messages import Alarm
from tests.support.fakes.clock import StillClock

CORRUPT = Alarm(2, "CORRUPT")


class AlarmedEtcd:
    """A fake of `EtcdClient` that has only alarms."""

    def __init__(self, *alarms: Alarm) -> None:
        self.clock = StillClock()
        self.active = list(alarms)

    async def members(self) -> tuple[()]:
        return ()

    async def statuses(self, _members: object) -> dict[int, object]:
        return {}

    async def alarms(self) -> tuple[Alarm, ...]:
        return tuple(self.active)

    async def call(self, path: str, body: dict[str, str], *_: object) -> None:
        assert (path, body["action"]) == ("maintenance/alarm", "DEACTIVATE")
        self.active.remove(Alarm(int(body["memberID"]), body["alarm"]))


async def test_the_alarm_of_a_corrupt_member_is_not_disarmed() -> None:
    etcd = AlarmedEtcd(Alarm(1, NOSPACE), CORRUPT, Alarm(2, NOSPACE))
    await EtcdMaintenance(etcd, KeyLayout()).reclaim(DISARM)
    assert etcd.active == [CORRUPT]


async def test_a_corrupt_member_does_not_make_etcd_full() -> None:
    assert await EtcdMaintenance(AlarmedEtcd(CORRUPT), KeyLayout()).reclaimable() == {}
