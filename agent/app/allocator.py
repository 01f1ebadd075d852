"""Makes the unit's PYTHONMALLOC=malloc take effect. The unit says why it sets that.

The agent's Python starts with -I, so that a site's PYTHONHOME or PYTHONPATH cannot reach it. That option also ignores
PYTHONMALLOC, and no other option selects the allocator. So the process starts Python a second time.
"""

import os
import sys

_NAME_VARIABLE = "CLUSTERWARE_PROCESS_NAME"
_NAME_FILE = "/proc/self/comm"


def switch_to_malloc() -> None:
    """Replace this process by one that differs only in its allocator. Call this first: all before it runs twice."""
    if sys.orig_argv[1:2] == ["-I"] and os.environ.get("PYTHONMALLOC") == "malloc":
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
        environment["PYTHONMALLOC"] = "malloc"
        with open(_NAME_FILE, "rb") as file:
            environment[_NAME_VARIABLE] = os.fsdecode(file.read().rstrip(b"\n"))
        os.execve(sys.executable, [sys.executable, "-sP", *sys.orig_argv[2:]], environment)  # -I is -sP with -E.
    if name := os.environ.pop(_NAME_VARIABLE, None):
        with open(_NAME_FILE, "wb") as file:  # Otherwise ps and the journal would show "python3.15".
            file.write(os.fsencode(name))
