"""The results of membership changes, and the steps that lead to them, as the API shows them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from msgspec import Struct

from agent.heads.eviction import RecordSource
from agent.records.backup_directory import Backup


class Step(Struct):
    """One step of a change. `result` is `running`, `done`, `failed`, or a short text."""

    step: str
    result: str = "running"


class StepLog:
    """The steps of a change, in order."""

    def __init__(self) -> None:
        self.all: list[Step] = []

    @contextmanager
    def record(self, name: str) -> Iterator[Step]:
        """Record the block as a step. The step has failed if the block raises."""
        step = Step(name)
        self.all.append(step)
        try:
            yield step
        except BaseException:
            step.result = "failed"
            raise
        if step.result == "running":
            step.result = "done"


class MigrationResult(Struct, frozen=True):
    """The records are in etcd. `backup` is null if they were there before."""

    engine: str
    records: int
    backup: Backup | None = None


class JoinResult(Struct, frozen=True):
    """The head `head` is a member of `cluster`. It joined through the head `by`."""

    cluster: str
    head: str
    by: str
    already: bool
    steps: list[Step]


class LeaveResult(Struct, frozen=True):
    """The head `left` is alone in a new `cluster`. `remaining` are the heads of the former one."""

    left: str
    cluster: str
    remaining: tuple[str, ...]
    steps: list[Step]


class RecoveryPlan(RecordSource, frozen=True):
    """What this head would continue with. `copy_age` is the seconds since a quorum confirmed the copy."""

    images: int
    copy_age: float


class RecoveryResult(RecordSource, frozen=True):
    """This head continues alone. `others` are the other heads of its former cluster."""

    records: int
    others: list[str]
    backup: Backup
