"""A local head whose boot configurations refer to its store by URL."""

import pytest

from tests.support.agents.local_head import LocalHead
from tests.support.machine.store_files import put

URL = "http://192.0.2.1"
UNUSED = "/head/files/unused"
JUNK = "zz.qcow2"


@pytest.fixture
async def local(tmp_path):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0.0)
    for name in ("k0", "i0", JUNK):
        put(head.store, name)
    async with head.built(), head.serving(tasks=[]):
        yield head


async def boot(head, cmdline):
    body = {"name": "node", "kernel": {"filename": "k0"}, "initramfs": {"filename": "i0"}, "cmdline": cmdline}
    await head.data("POST", "/bootconfigs", body)
