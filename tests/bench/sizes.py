"""The size of a run: full for figures, or tiny to test the benchmarks."""

import os

TINY_VARIABLE = "BENCH_TINY"
IS_TINY = bool(os.environ.get(TINY_VARIABLE))


def rounds(default: int) -> int:
    """Return how often a measurement is repeated. $ROUNDS replaces the default."""
    return 1 if IS_TINY else int(os.environ.get("ROUNDS", default))
