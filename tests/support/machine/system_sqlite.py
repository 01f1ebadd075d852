"""The SQLite that the packages use. That of the builder's Python may sync with fsync instead of fdatasync."""

import subprocess


def preload_with_system_sqlite(library):
    """Return an LD_PRELOAD with a library that replaces calls of SQLite."""
    sqlite = subprocess.check_output(["gcc", "-print-file-name=libsqlite3.so.0"], text=True).strip()
    return f"{library} {sqlite}"
