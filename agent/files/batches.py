"""Divides the work on many files."""

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from math import ceil
from typing import Any

BATCH_SIZE = 1000
"""Files that the store's thread handles in one call. Other calls wait for the thread meanwhile."""
MAX_ROUNDS = 4
"""Rounds of one removal or deletion. Each searches the whole store, so with more the time would be quadratic."""
_SORT_BATCH_SIZE = 20_000


def batches[T](items: Iterable[T], size: int = BATCH_SIZE) -> Iterator[list[T]]:
    """Split items into lists of at most `size`."""
    rest = iter(items)
    while batch := list(islice(rest, size)):
        yield batch


def split_into_rounds[T](items: Collection[T], size: int = BATCH_SIZE) -> Iterator[list[T]]:
    """Split items into lists that share a check of the references. They exceed `size` rather than MAX_ROUNDS."""
    return batches(items, max(size, ceil(len(items) / MAX_ROUNDS)))


def sort_in_batches[T](items: Iterable[T], key: Callable[[T], Any]) -> list[T]:
    """Sort in a thread without stalling the event loop. One call of `sorted` holds the GIL until it ends."""
    return list(heapq.merge(*(sorted(batch, key=key) for batch in batches(items, _SORT_BATCH_SIZE)), key=key))
