"""One round of the replicator, for tests in which its loop does not run."""

from collections import deque


async def fetch_missing(replicator):
    """Try once to fetch each uploaded file that is missing, even if its retry is not due."""
    replicator._queue = deque(await replicator._find_missing())
    replicator._retries = {name: retry._replace(due=0.0) for name, retry in replicator._retries.items()}
    await replicator._run_queue()
