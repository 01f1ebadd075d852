"""A program: the agent, except that it never replaces its member of etcd for being silent.

The real one does after a minute, which ends the fault. A test skips a minute faster than it can observe the fault.
tests/cluster/etcd_member/test_member_supervisor.py has the replacement.
"""

import math
from unittest import mock

from agent.__main__ import main
from agent.cluster.etcd_member import supervisor

if __name__ == "__main__":
    with mock.patch.object(supervisor, "REPLACE_AFTER", math.inf):
        raise SystemExit(main())
