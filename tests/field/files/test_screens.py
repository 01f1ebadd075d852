"""What an administrator of an existing site saw on the screen."""

import json
import os

import pytest

from tests.field.files.local_site import UNUSED, URL, boot, local
from tests.support.machine.store_files import put

pytestmark = pytest.mark.release

__all__ = ["local"]

LATIN_1 = os.fsdecode(b"caf\xe9/men\xfc.iso")
PRINTED = r"caf\xe9/men\xfc.iso"


async def test_files_unused_quoted_the_hash_of_the_root_password(local):
    put(local.store, "live/initrd.lz")
    menu = put(
        local.live.mode.etc.parent, "srv/tftp/node.ks", "rootpw --iscrypted $6$Qx7salt.L$kT4vNotARealHashAtAll0Zr.\n"
    )

    answers = [
        await local.answer("GET", UNUSED),
        await local.answer("GET", "/head/files/usage/entries?directory=live"),
        await local.answer("POST", "/head/files/remove?dry_run=1", {"filenames": ["live/initrd.lz"]}),
        await local.answer("POST", "/head/files/remove?dry_run=1&recursive=1", {"filenames": ["live"]}),
        await local.answer("POST", "/head/files/remove?dry_run=1&overrule=1", {"filenames": ["live"]}),
    ]

    for answer in map(json.dumps, answers):
        assert f"{menu}:1" in answer
        assert "NotARealHash" not in answer


async def test_status_quoted_the_token_of_an_encoded_url(local):
    await boot(local, f"root=live:{URL}/{local.store.name}/gone.img%3Ftoken%3Dhunter2")
    assert "hunter2" not in json.dumps(await local.answer("GET", "/head/doctor"))


@pytest.mark.parametrize("name", [LATIN_1, PRINTED], ids=["completed", "printed"])
async def test_a_name_in_latin_1_gave_no_object_refers_and_the_body_is_not_json(local, name, monkeypatch):
    await boot(local, "quiet")
    file = put(local.store, LATIN_1)
    link = local.live.mode.etc.parent / "srv/tftp/current.iso"
    link.parent.mkdir(parents=True)
    link.symlink_to(file)
    (local.store.parent / os.fsdecode(b"d\xe9p\xf4t")).symlink_to(local.store)
    through_link = local.store.parent / os.fsdecode(b"d\xe9p\xf4t") / name
    monkeypatch.chdir(file.parent)

    for typed in (name, str(through_link), f"./{os.path.basename(name)}"):
        assert str(link) in (await local.ctl("files", "references", typed)).stdout
    assert PRINTED in (await local.ctl("files", "usage", os.path.dirname(name))).stdout
    for command in ("verify", "sync"):
        assert f"no object names {PRINTED}" in (await local.ctl("files", command, name)).stderr
    done = await local.ctl("files", "rm", "--yes", "--overrule", name)
    assert (done.returncode, file.exists()) == (0, False)
    assert f"the trash has {PRINTED}" in (await local.ctl("images", "add", "menu", name)).stderr
    done = await local.ctl("files", "restore", name)
    assert (done.returncode, file.exists()) == (0, True)
