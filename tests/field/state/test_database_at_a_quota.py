"""Removal of files while SQLite cannot write. It reports an exhausted quota like any other I/O error."""

import subprocess

import pytest

from tests.support.agents.daemon import configure, started
from tests.support.machine.system_sqlite import preload_with_system_sqlite
from tests.support.waiting import eventually

pytestmark = pytest.mark.programs("gcc")

# Only SQLite uses these calls. A local file system refuses the write, and NFS the sync.
QUOTA = """#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
#define UNLESS_FULL(...) (access(getenv("FULL"), F_OK) ? syscall(__VA_ARGS__) : (errno = EDQUOT, -1))
#ifdef NFS
int fdatasync(int fd) { return UNLESS_FULL(SYS_fdatasync, fd); }
#else
ssize_t pwrite64(int fd, const void *data, size_t n, off64_t at) { return UNLESS_FULL(SYS_pwrite64, fd, data, n, at); }
#endif
"""


@pytest.mark.parametrize("file_system", ["LOCAL", pytest.param("NFS", marks=pytest.mark.release)])
async def test_all_files_can_go_except_those_that_a_failed_write_needs(tmp_path, file_system):
    library = tmp_path / "quota.so"
    full = tmp_path / "full"
    gcc = ["gcc", "-shared", "-fPIC", f"-D{file_system}", "-xc", "-o", library, "-"]
    subprocess.run(gcc, input=QUOTA, text=True, check=True)
    config = configure(tmp_path, "[files]\nmin_age = 1s\n")
    files = {"old.iso": "\0", "node.ks": "liveimg --url=http://head/root.img\n", "root.img": "\0", "trashed.img": "\0"}
    for name, text in files.items():
        (tmp_path / "store" / name).write_text(text)
    with started(config, LD_PRELOAD=preload_with_system_sqlite(library), FULL=str(full)) as agent:
        assert agent.heard() == {"READY": "1"}
        await eventually(agent.unused, lambda unused: unused == set(files))
        assert (await agent.ctl("files", "rm", "trashed.img", "--yes", "--force")).returncode == 0
        full.touch()
        for cmdline in ("inst.ks=http://head/node.ks", "root=live:http://head/trashed.img"):
            await agent.answer("POST", "/bootconfigs", {"name": "node", "cmdline": cmdline}, 503)

        refused = await agent.ctl("files", "rm", "node.ks", "--yes", "--force")
        assert "a failed write" in refused.stdout + refused.stderr
        for words in (("rm", "--force"), ("empty-trash",)):
            done = await agent.ctl("files", *words, "--yes")
            assert done.returncode == 0, done.stderr
        assert {name for name in files if not any(agent.store.rglob(name))} == {"old.iso"}

        full.unlink()
        await agent.data("POST", "/bootconfigs", {"name": "other"})
        await eventually(agent.unused, lambda unused: unused >= {"node.ks", "root.img"})
