"""The etcd that the tests run. `ETCD=/path make test-release` chooses another one."""

import os
from pathlib import Path

SYSTEM_ETCD = Path("/usr/bin/etcd")
_UNPACKED_ETCD = Path(__file__).parents[3] / "build/etcd"
_DEFAULT_ETCD = SYSTEM_ETCD if SYSTEM_ETCD.exists() else _UNPACKED_ETCD
ETCD = Path(os.environ.get("ETCD") or _DEFAULT_ETCD).absolute()
