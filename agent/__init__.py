"""The ClusterWare head agent: supervises a head's services, its records and its file store."""

import sys

__version__ = "0.19.0"

if sys.version_info < (3, 15):  # noqa: UP036  `python3` is 3.9 on RHEL 9, and a checkout has no installer that checks
    sys.exit(f"the agent needs Python 3.15 or newer, and this is Python {sys.version_info[0]}.{sys.version_info[1]}")
