"""A limit for the memory that a piece of code allocates."""

import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def limit_allocations(limit: int) -> Iterator[None]:
    """Fail if the block holds more than so many new bytes at any time."""
    tracemalloc.start()
    try:
        yield
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak <= limit, f"{peak} bytes at the peak, and {limit} are allowed"
