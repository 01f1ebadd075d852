"""The boot directory of a real agent, as its commands show it."""

import json
import os

import pytest

from agent.config import ConfigError, load, system_files
from tests.support.agents.daemon import configure
from tests.support.agents.local_head import LocalHead

pytestmark = pytest.mark.release


async def test_from_an_upload_to_a_set_and_its_findings(tmp_path):
    boot = tmp_path / "boot"
    for name in ("kernel", "image", "image2"):
        (tmp_path / name).write_bytes(name.encode() + bytes(100))
    async with LocalHead(tmp_path, settings=f"[boot]\ndirectory = {boot}\n").running() as agent:

        async def run(*words, status=0):
            done = await agent.ctl(*map(str, words))
            assert status in (None, done.returncode), done
            return done.stdout + done.stderr

        async def causes():
            findings = json.loads(await run("--json", "status", status=None))["findings"]
            return {one.get("cause") for one in findings if one["check"] == "boot directory"} - {None, "boot-closed"}

        await run("images", "add", "a", tmp_path / "image")
        await run("bootconfigs", "add", "bare")
        added = await run("bootconfigs", "add", "compute", "--image", "a", "--kernel", tmp_path / "kernel", "--wait")
        assert "1 head now serves compute." in added
        assert sorted(os.listdir(boot)) == [".sets", "compute"]
        assert "http://${next-server}/boot/compute/boot.ipxe" in await run("bootconfigs", "show", "compute")
        assert (await run("bootconfigs")).splitlines()[2].endswith("1 of 1")

        former = (boot / "compute/image").readlink().name
        assert "1 head now serves" in await run("images", "set", "a", "--content", tmp_path / "image2", "--wait")
        assert "It is kept until 2" in await run("files", "rm", former, "--yes", status=3)
        assert (boot / "compute/image").read_bytes() == (tmp_path / "image2").read_bytes()
        assert await causes() == set()

        assert "the word &&" in await run("bootconfigs", "set", "compute", "--cmdline", "a && b", "--wait", status=1)
        assert (await run("bootconfigs")).splitlines()[2].endswith("0 of 1")
        assert await causes() == {"boot-cmdline"}

        await run("bootconfigs", "set", "compute", "--cmdline", "a", "--wait")
        (boot / "compute/kernel").write_bytes(b"short")
        assert await causes() == {"boot-file"}


@pytest.mark.parametrize("part", ["image", "kernel"])
async def test_the_advice_for_a_corrupt_set_repairs_it_without_another_head(tmp_path, part):
    boot = tmp_path / "boot"
    for name in ("kernel", "image"):
        (tmp_path / name).write_bytes(name.encode() + bytes(100))
    original = (tmp_path / part).read_bytes()
    async with LocalHead(tmp_path, settings=f"[boot]\ndirectory = {boot}\n").running() as agent:

        async def list_faults():
            findings = json.loads((await agent.ctl("--json", "status")).stdout)["findings"]
            return {one["cause"]: one for one in findings if one["cause"] in ("boot-file", "file-damaged")}

        await agent.ctl("images", "add", "a", str(tmp_path / "image"))
        await agent.ctl("bootconfigs", "add", "node", "--image", "a", "--kernel", str(tmp_path / "kernel"), "--wait")
        (boot / "node" / part).write_bytes(bytes(len(original)))
        assert (await agent.ctl("files", "verify")).returncode == 3

        faults = await list_faults()
        assert faults["boot-file"]["detail"].startswith("no complete boot set is active for node")
        assert os.listdir(boot) == [".sets"]
        assert "files sync" not in json.dumps(faults)

        upload = faults["file-damaged"]["todo"].split("`")[1].replace("FILE", str(tmp_path / part))
        done = await agent.ctl(*upload.split()[1:], "--wait")
        assert done.returncode == 0, done
        assert ((boot / "node" / part).read_bytes(), await list_faults()) == (original, {})


async def test_a_kernel_behind_a_link_is_a_warning_whose_advice_puts_the_set_in_force(tmp_path):
    boot = tmp_path / "boot"
    (kernel := tmp_path / "kernel").write_bytes(bytes(100))
    async with LocalHead(tmp_path, settings=f"[boot]\ndirectory = {boot}\n").running() as agent:
        (agent.directory / "store/vmlinuz").symlink_to(kernel)
        await agent.data("POST", "/bootconfigs", {"name": "node", "kernel": {"filename": "vmlinuz"}})
        findings = json.loads((await agent.ctl("--json", "status")).stdout)["findings"]
        (finding,) = [one for one in findings if one["cause"] == "boot-file"]
        assert (finding["level"], os.listdir(boot)) == ("warning", [".sets"])

        assert "Upload" in finding["todo"]
        assert "files sync" not in finding["todo"]
        assert (await agent.ctl("bootconfigs", "set", "node", "--kernel", str(kernel), "--wait")).returncode == 0
        assert (boot / "node/kernel").read_bytes() == kernel.read_bytes()


@pytest.mark.parametrize(
    "line",
    [
        "directory = /",
        "directory = {}/store/boot",
        "directory = {}/state",
        "url = http://head/a && shell",
        "url = http://head/boot\\",
        "url = /boot",
    ],
)
def test_values_that_are_refused(tmp_path, line):
    with pytest.raises(ConfigError, match=r"\[boot\]"):
        load(configure(tmp_path, f"[boot]\n{line.format(tmp_path)}\n"), {})


def test_the_sandbox_opens_the_directory_unless_the_store_is_the_platforms(tmp_path):
    path = configure(tmp_path, "[boot]\ndirectory = /srv/boot\n")
    assert "ReadWritePaths=-/srv/boot\n" in system_files.render(load(path, {}))[system_files.SERVICE_DROP_IN]
    (tmp_path / "base.ini").write_text(f"storage.path = {tmp_path}/store\n")
    config = load(path, {"CREDENTIALS_DIRECTORY": str(tmp_path)})
    assert config.boot_directory is None
    assert "/srv/boot" not in system_files.render(config)[system_files.SERVICE_DROP_IN]


@pytest.mark.parametrize("slip", ["rebuilt in place", "wrong checksum"])
async def test_a_set_stays_unless_an_upload_itself_is_corrupt(tmp_path, slip):
    boot = tmp_path / "boot"
    async with LocalHead(tmp_path, settings=f"[boot]\ndirectory = {boot}\n").running() as agent:
        kernel = (agent.store if slip == "rebuilt in place" else tmp_path) / "kernel"
        kernel.write_bytes(bytes(100))
        kernel.chmod(0o644)
        assert (await agent.ctl("bootconfigs", "add", "node", "--kernel", str(kernel), "--wait")).returncode == 0
        if slip == "rebuilt in place":
            kernel.write_bytes(bytes(50))
        else:
            reference = {"filename": (boot / "node/kernel").readlink().name, "chksum": f"sha1:{'0' * 40}"}
            await agent.data("PATCH", "/bootconfig/node", {"kernel": reference})
        assert (await agent.ctl("files", "verify")).returncode == 3

        (boot_set,) = await agent.data("GET", "/bootconfigs/sets")
        assert list(boot_set["behind"].values()) == ["its kernel is damaged"]
        assert (boot / "node/kernel").read_bytes() == kernel.read_bytes()
