"""The things that the agent depends on, as its health checks report them."""

from collections.abc import Awaitable, Callable

from msgspec import Struct

from agent.base.text.advice import Text


class Dependency(Struct, frozen=True):
    """Something that the agent needs, such as the database.

    `problem` returns why it does not work, or None. It is called often, and must be fast.
    """

    name: str
    problem: Callable[[], Awaitable[Text | None]]
    advise: Callable[[], Text | None] = lambda: None

    @property
    def todo(self) -> Text | None:
        """The next step for the present problem, in place of the usual one."""
        return self.advise()
