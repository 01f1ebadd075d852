"""One round of the replicator, for tests in which its loop does not run."""


async def fetch_missing(replicator):
    """Try once to fetch each uploaded file that is missing, even if its retry is not due."""
    replicator._plan = await replicator._find_missing()
    await replicator._run_plan(replicator._plan)
