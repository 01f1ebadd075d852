"""Removes files in another process, which a test can kill or run as another user.

Run: python -m tests.files.disk.removal_process STORE REFERENCES ACTION UID

Arguments: the store, a file of references (one a line), what to do (unused, remove, tidy, problem), a user id.
The last line that it prints is JSON.
"""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec

from agent.base.errors import AgentError
from agent.files.disk.local_store import LocalFileStore
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.machine.disks import DISKS

ROOT = Path(__file__).parents[3]


def start(store: Path, references: Path, what: str, uid: int = 0) -> subprocess.Popen[bytes]:
    """Start the process."""
    command = [sys.executable, "-m", "tests.files.disk.removal_process", str(store), str(references), what, str(uid)]
    return subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE)


def run(store: Path, references: Path, what: str, uid: int = 0) -> Any:
    """Run the process. Returns its result."""
    with start(store, references, what, uid) as process:
        out, _ = process.communicate(timeout=60)
    assert process.returncode == 0
    return msgspec.json.decode(out.splitlines()[-1])


async def main(store: Path, references: Path, what: str, uid: int) -> dict[str, Any]:
    """Run the action as that user."""
    names = references.read_text().splitlines()
    os.setgroups([])
    os.setresgid(uid, uid, uid)
    os.setresuid(uid, uid, uid)
    files = LocalFileStore(DISKS, store)
    setup = FilesSetup(files, SetReferences(set(names)))
    try:
        await files.prepare_removal()
        match what:
            case "unused":
                return {"unused": await setup.unused(), "kept": await setup.kept()}
            case "remove":
                removal = await setup.service.remove(force=True)
                return {"removed": [row.filename for row in removal.removed], "kept": removal.kept}
            case "tidy":
                await setup.service.trash.maintain()
                return {"trash": [file.filename for file in await setup.service.trash.list_files()]}
            case _:
                problem = await setup.service.problem()
                return {"problem": problem and str(problem)}
    except AgentError as err:
        return {"error": type(err).__name__, "reason": err.reason}
    finally:
        files.close()


if __name__ == "__main__":
    answer = asyncio.run(main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3], int(sys.argv[4])))
    print(msgspec.json.encode(answer).decode())
