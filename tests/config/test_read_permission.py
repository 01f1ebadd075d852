"""Root checks what the agent's user may reach, and stays root meanwhile."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from agent.config.lookups import Account
from agent.config.read_permission import closed_parent


@pytest.mark.uid0
def test_other_threads_keep_their_rights_during_the_check(tmp_path):
    """With `--all-heads doctor`, they connect to the agent's socket."""
    tmp_path.chmod(0o700)
    account = Account("nobody", 65534, 65534)
    has_access = True
    with ThreadPoolExecutor(1) as pool:
        checks = pool.submit(lambda: {closed_parent(tmp_path / "store", account) for _ in range(5)})
        while not checks.done():
            has_access &= os.access(tmp_path, os.X_OK, effective_ids=True)
    (closed,) = checks.result()
    assert tmp_path.is_relative_to(closed)
    assert not closed.stat().st_mode & 0o001
    assert has_access
