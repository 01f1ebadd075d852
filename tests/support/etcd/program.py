"""The etcd that the tests run. `ETCD=/path make test-release` chooses another one."""

import os
from pathlib import Path

SYSTEM_ETCD = Path("/usr/bin/etcd")
ETCD = Path(os.environ.get("ETCD") or SYSTEM_ETCD).absolute()
