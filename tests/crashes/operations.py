"""The operations that are interrupted, each with what must hold after the restart."""

import os
from collections import deque
from pathlib import Path
from uuid import uuid4

import aiohttp
from cryptography import x509

from agent.records.sqlite import archive
from agent.tls.client_contexts import unverified_context
from agent.tls.key_files import CA_FILE
from agent.tls.peer_certificate import fingerprint
from tests.crashes.heads import ADDRESSES, retry, start_head
from tests.support.machine.sqlite_files import execute
from tests.support.waiting import wait_for

BINARY = b"hsqs\0\xff"
_STOCK = 12
"""Files that are written ahead, so that few rounds wait for `min_age`."""


class Operation:
    """A round is `prepare`, `run` with a fault, a crash, `check`, and `repeat`. The next round inherits the state."""

    def __init__(self, head, stack):
        self.head = head
        self.stack = stack

    async def set_up(self):
        """Add the image that must survive every round."""
        await self.head.data("POST", "/images", {"name": "needed"})
        assert await self.head.upload("needed", BINARY)

    async def prepare(self):
        """Give the operation something to do."""
        raise NotImplementedError

    async def run(self):
        """Send the request. Returns whether the agent says that all is done."""
        raise NotImplementedError

    async def check(self, is_done):
        """Assert that nothing is lost, and that an acknowledged operation has its effect."""
        raise NotImplementedError

    async def repeat(self):
        """Assert that the operation succeeds now."""
        assert await self.run()
        await self.check(is_done=True)


class Upload(Operation):
    """Replaces the file of an image."""

    async def set_up(self):
        await super().set_up()
        await self.head.data("POST", "/images", {"name": "replaced"})
        self.new = BINARY
        assert await self.run()

    async def prepare(self):
        self.old = self.new
        self.new = BINARY + os.urandom(1000)

    async def run(self):
        return await self.head.upload("replaced", self.new)

    async def check(self, is_done):
        await wait_for(lambda: not any(self.head.store.glob(".upload-*")))
        content = await self.head.read_image("replaced")
        assert content == self.new or (content == self.old and not is_done)
        copies = [path for path in self.head.store.iterdir() if path.is_file() and path.read_bytes() == self.new]
        assert len(copies) == (1 if content == self.new else 0)


class Removal(Operation):
    """Moves files to the trash."""

    async def set_up(self):
        await super().set_up()
        (self.head.store / "old").mkdir()
        self._stock = deque()

    async def prepare(self):
        await self.head.data("DELETE", "/head/files/trash")
        while len(self._stock) < _STOCK:
            self._stock.append(f"old/{uuid4().hex}.img")
            (self.head.store / self._stock[-1]).write_bytes(BINARY)
        self.files = {self._stock.popleft() for _ in range(3)}

        async def are_unused():
            assert self.files <= await self.head.unused()

        await retry(are_unused)

    async def run(self):
        names = sorted(self.list_stored())
        status, answer = await self.head.ask("POST", "/head/files/remove?force=1", {"filenames": sorted(self.files)})
        return status == 200 and sorted(file["filename"] for file in answer["data"]) == names

    async def check(self, is_done):
        assert self.list_stored() ^ await self.list_trashed() == self.files
        assert not (is_done and self.list_stored())

    def list_stored(self):
        return {name for name in self.files if (self.head.store / name).exists()}

    async def list_trashed(self):
        return {file["filename"] for file in await self.head.data("GET", "/head/files/trash")}


class EmptyTrash(Removal):
    """Empties a trash that also has the needed file, as after a crash before the second check of a removal."""

    async def prepare(self):
        await super().prepare()
        assert await super().run()
        await self.head.wait_until_quiet()  # Or the job that the removal has woken restores the file first.
        trashed = next(self.head.store.glob(".trash/*/*.img"))
        (image,) = (await self.head.data("GET", "/image/needed")).values()
        self.needed = self.head.store / image["content"]["filename"]
        self.needed.rename(trashed.parent / self.needed.name)

    async def run(self):
        names = self.files & await self.list_trashed()
        status, answer = await self.head.ask("DELETE", "/head/files/trash")
        return status == 200 and {file["filename"] for file in answer["data"]} == names

    async def check(self, is_done):
        await wait_for(self.needed.exists)
        assert not (is_done and self.files & await self.list_trashed())


class Clean(Operation):
    """Removes a leftover, writes a backup in place of the oldest, and deletes a record."""

    async def set_up(self):
        await super().set_up()
        for _ in range(2):
            await self.prepare()
            assert await self.run()

    async def prepare(self):
        uid = uuid4().hex
        insert = f"INSERT INTO record (kind, uid, revision, body) VALUES ('verdict', '{uid}', 1, '{{}}')"
        execute(self.head.state / "current/records.db", insert)
        leftover = self.head.store / f".{uid}.part"
        leftover.write_bytes(BINARY)
        self.targets = {uid, leftover.name}

        async def are_planned():
            assert self.targets <= await self._list_planned()

        await retry(are_planned)

    async def run(self):
        status, answer = await self.head.ask("POST", "/database/clean")
        return status == 200 and not answer["data"]["skipped"]

    async def check(self, is_done):
        backups = await self.head.data("GET", "/database/backups")
        assert backups
        for backup in backups:
            assert "needed" in {record.name for record in archive.read_records(Path(backup["path"]))}
        assert not (is_done and self.targets & await self._list_planned())

    async def _list_planned(self):
        return {action["target"] for action in (await self.head.data("GET", "/database/clean"))["actions"]}


class Leave(Operation):
    """One of two voters leaves, so a vote that it does not give up costs the other head its quorum."""

    async def set_up(self):
        await super().set_up()
        self.other = self.stack.enter_context(start_head(self.head.directory.parent, 2))
        await self.other.restarted()
        (image,) = (await self.head.data("GET", "/image/needed")).values()
        (self.other.store / image["content"]["filename"]).write_bytes(BINARY)
        await self.other.data("POST", "/images", {"name": "needed", "content": image["content"]})
        await self.other.data("POST", "/database/migrate")
        await self.other.restarted()

    async def prepare(self):
        async def join():
            ca = x509.load_pem_x509_certificate((self.other.state / CA_FILE).read_bytes())
            made = await self.other.data("POST", "/head/token", {"permissions": ["HeadsJoin"], "lifespan": "1h"})
            body = {"url": self.other.url, "token": made["token"], "ca_sha256": fingerprint(ca), "force": True}
            await self.head.data("POST", "/head/join", body)

        async def has_vote():
            assert await self._list_voters() == {self.head.uid, self.other.uid}

        await retry(join)
        await self.head.restarted()
        await retry(has_vote)
        self.description = await self._write(self.head)
        self.membership = (self.head.state / "current").resolve()

    async def run(self):
        return (await self.head.ask("POST", "/database/leave"))[0] == 200

    async def check(self, is_done):
        assert not is_done or (self.head.state / "current").resolve() != self.membership
        assert (self.membership / "records.db").exists(), "the former membership is deleted"

    async def repeat(self):
        async def leave():
            # The agent may be continuing the first leave, or waiting for its etcd.
            _, answer = await self.head.ask("POST", "/database/leave")
            assert answer.get("code") == "alone", answer
            assert set(await self.head.heads()) == {self.head.uid}
            assert set(await self.other.heads()) == await self._list_voters() == {self.other.uid}

        await retry(leave)
        self.head.pid = 0  # The agent may have restarted once more.
        await self.head.restarted()
        await self.check(is_done=True)
        for head in (self.head, self.other):
            (image,) = (await head.data("GET", "/image/needed")).values()
            assert image["description"] == self.description
            await self._write(head)

    async def _write(self, head):
        description = uuid4().hex
        await retry(lambda: head.data("PATCH", "/image/needed", {"description": description}))
        return description

    async def _list_voters(self):
        context = unverified_context()
        context.load_cert_chain(self.other.state / "head.pem")
        url = f"https://{ADDRESSES[1]}:52391/v3/cluster/member/list"
        async with aiohttp.request("POST", url, json={}, ssl=context, raise_for_status=True) as answer:
            members = (await answer.json())["members"]
        return {member["name"] for member in members if not member.get("isLearner")}
