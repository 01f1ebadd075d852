"""The plan of a clean, and the backups that are kept."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.text.formatting import rfc3339
from agent.database.clean_plan import PlanInput, digest, obsolete_reason, plan_actions
from agent.database.wire import CleanAction
from agent.files.file_store import Leftover
from agent.records.backup_directory import backup_name, is_due, select_oldest_to_free_space, select_surplus
from agent.records.record import Kind, Record
from agent.records.wire import Backup

NOW = datetime(2030, 5, 1, 12, tzinfo=UTC)
UID, SELF, HEAD = "a" * 32, "b" * 32, "c" * 32
BACKUPS = [Backup(f"20300501T00000{n}.000000Z.db", 100, "", "") for n in range(1, 6)]
"""All of one day."""


def token(days_ago: float) -> Record:
    """A token that expired so long ago."""
    return Record(Kind.TOKEN, "t1", 7, {"expires": rfc3339(NOW - timedelta(days=days_ago))})


def seen(
    records: Sequence[Record] = (),
    leftovers: Sequence[Leftover] = (),
    backups: Sequence[Backup] = (),
    reclaimable: Mapping[str, int] | None = None,
    kept: int = 5,
    in_the_way: Sequence[Backup] = (),
) -> PlanInput:
    work = reclaimable or {}
    return PlanInput(NOW, SELF, {SELF}, records, leftovers, backups, in_the_way, work, "sqlite", kept)


@pytest.mark.parametrize(
    ("record", "forgotten"),
    [
        (token(1), True),
        (token(-1), False),
        (Record(Kind.TOKEN, "t1", 7, {}), False),
        (Record(Kind.VERDICT, UID, 7, {}), True),
        (Record(Kind.VERDICT, HEAD, 7, {}), False),
        (Record(Kind.VERDICT, SELF, 7, {}), False),
    ],
)
def test_expired_tokens_and_records_of_removed_heads_are_obsolete(record: Record, *, forgotten: bool) -> None:
    assert (obsolete_reason(record, {HEAD}, SELF, NOW) is not None) is forgotten


def test_nothing_to_do_is_an_empty_plan() -> None:
    assert plan_actions(seen(records=[token(-1)], backups=BACKUPS)) == []


def test_files_and_backups_are_removed_before_records() -> None:
    plan = plan_actions(
        seen([token(1)], [Leftover("upload", "x.part", "dead", 9)], BACKUPS, {"vacuum": 5}),
    )
    assert [(a.action, a.kind, a.bytes) for a in plan] == [
        ("remove", "upload", 9),
        ("remove", "backup", 100),
        ("forget", "token", None),
        ("vacuum", "engine", 5),
    ]


def test_the_new_backup_replaces_old_ones() -> None:
    assert [a.target for a in plan_actions(seen(reclaimable={"vacuum": 5}, backups=BACKUPS))] == [
        BACKUPS[0].name,
        "sqlite",
    ]
    assert [a.target for a in plan_actions(seen(backups=BACKUPS, kept=4))] == [BACKUPS[0].name]
    full = seen(reclaimable={"vacuum": 5}, backups=BACKUPS, in_the_way=BACKUPS[:3])
    assert [a.target for a in plan_actions(full)] == [*(b.name for b in BACKUPS[:3]), "sqlite"]
    assert plan_actions(seen(backups=BACKUPS, in_the_way=BACKUPS[:3])) == []
    assert [a.target for a in plan_actions(seen(reclaimable={"vacuum": 5}, backups=BACKUPS[:4]))] == ["sqlite"]


@given(st.permutations(BACKUPS), st.integers(1, 7))
def test_the_oldest_backups_are_surplus(backups: list[Backup], kept: int) -> None:
    assert select_surplus(backups, kept) == BACKUPS[: max(0, 5 - kept)]


@pytest.mark.parametrize(
    ("missing", "sound", "going"),
    [(0, 4, 0), (1, 4, 1), (100, 4, 1), (101, 4, 2), (400, 4, 4), (401, 4, 0), (500, None, 5)],
)
def test_the_fewest_old_backups_are_removed_for_space(missing: int, sound: int | None, going: int) -> None:
    assert select_oldest_to_free_space(BACKUPS, missing, None if sound is None else BACKUPS[sound]) == BACKUPS[:going]


def test_invalid_newer_backups_are_removed_before_the_valid_one() -> None:
    assert select_oldest_to_free_space(BACKUPS, 250, BACKUPS[1]) == [BACKUPS[0], BACKUPS[2], BACKUPS[3]]


@given(st.sampled_from(BACKUPS), st.integers(1, 7))
def test_the_new_backup_is_never_surplus(made: Backup, kept: int) -> None:
    assert made not in select_surplus(BACKUPS, kept, made.name)


def dated(moment: datetime) -> Backup:
    return Backup(backup_name(moment), 100, "", "")


def day_by_day(moments: Iterable[datetime], present: Sequence[Backup] = ()) -> list[Backup]:
    """Return the backups that remain if one is made at each of these moments."""
    backups = list(present)
    for moment in moments:
        backups.append(made := dated(moment))
        gone = select_surplus(backups, 5, made.name)
        backups = [backup for backup in backups if backup not in gone]
    return backups


def test_seven_daily_and_four_weekly_backups_are_kept() -> None:
    """On 2030-05-12, a Sunday: of the last seven days, and the last of each of the four weeks before."""
    left = day_by_day(datetime(2030, 1, 1, tzinfo=UTC) + timedelta(days) for days in range(132))
    days = ["0414", "0421", "0428", "0505", *(f"05{day:02}" for day in range(6, 13))]
    assert [backup.name[4:8] for backup in left] == days


def test_days_without_a_backup_remove_no_backup() -> None:
    before = day_by_day(NOW + timedelta(days) for days in range(5))
    assert day_by_day([NOW + timedelta(days=400)], before)[:-1] == before


@pytest.mark.parametrize("wrong", [datetime(1970, 1, 1, tzinfo=UTC), datetime(2099, 1, 1, tzinfo=UTC)])
def test_a_wrong_clock_removes_no_good_backup(wrong: datetime) -> None:
    """Nor do its backups remove later ones once the clock is right again."""
    good = [NOW + timedelta(days) for days in range(100)]
    before = day_by_day(good[:80])
    meanwhile = day_by_day([wrong], before)
    assert len(set(before) - set(meanwhile)) <= 1  # The oldest, as on each day.
    assert set(day_by_day(good)) <= set(day_by_day(good[80:], meanwhile))


@pytest.mark.parametrize(("hours", "due"), [(-12, False), (11, False), (12, True), (-13, True), (24 * 365, True)])
def test_one_backup_is_due_each_day(hours: int, *, due: bool) -> None:
    assert is_due([dated(NOW)], NOW + timedelta(hours=hours)) is due


def test_the_digest_depends_on_the_actions_only() -> None:
    remove = CleanAction("remove", "backup", "a", "old", 5)
    forget = CleanAction("forget", "token", "b", "expired")
    plan = digest([remove, forget])
    assert digest([forget, msgspec.structs.replace(remove, reason="new", bytes=None)]) == plan
    assert digest([remove]) != plan
    assert digest([forget, msgspec.structs.replace(remove, target="c")]) != plan
