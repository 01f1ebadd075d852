"""The number of examples that a generated test tries: a fifth in `make test`, and all in any other run."""

from hypothesis import settings


def scale_examples(count: int) -> int:
    """Return the `max_examples` of this run, for a test that does not use the default."""
    share = settings().max_examples / settings.get_profile("default").max_examples
    return max(2, round(count * share))  # The first example is always the simplest one.
