"""The steps of a membership change, as the API shows them."""

from collections.abc import Iterator
from contextlib import contextmanager

from agent.cluster.wire import Step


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
