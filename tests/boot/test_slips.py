"""An ordinary slip is named when it is made, and one command undoes it."""

import gzip
import json
import os
import re

import pytest
from msgspec.structs import replace

from agent.images.objects.schemas import BOOTCONFIGS
from agent.images.rollback.points import read_point
from agent.images.validation.change_warnings import RelatedObjects, warn_about_change
from agent.images.validation.file_roles import detect_kind_of
from agent.records.record import Kind, Record
from agent.records.record_collection import build_put
from tests.support.agents.image_site import ImageSite, image_site
from tests.support.agents.local_head import LocalHead

pytestmark = pytest.mark.release

URL = "http://${next-server}/boot/compute/boot.ipxe"


def make_file(name):
    starts = {"vmlinuz": bytes(0x202) + b"HdrS", "initrd": b"070701", "image": b"hsqs", "other": b"\0other"}
    # Without a control character it may be a text, whose random words may keep other files.
    return starts[name.partition("-")[0]] + b"\1" + os.urandom(20) + bytes(100)


class Operator:
    def __init__(self, head: LocalHead) -> None:
        self.head = head

    async def run(self, line, *more, status=0):
        words = [str(self.head.directory / word[2:]) if word.startswith("./") else word for word in line.split()]
        done = await self.head.ctl(*words, *more)
        assert status in (None, done.returncode), done
        return done.stdout + done.stderr

    async def show(self):
        (fields,) = (await self.head.data("GET", "/bootconfig/compute")).values()
        return fields

    async def causes(self):
        return {one["cause"] for one in (await self.head.data("GET", "/head/doctor"))["findings"]}

    async def prepare(self):
        for name in ("vmlinuz", "vmlinuz-2", "initrd", "initrd-2", "image", "image-2", "other"):
            (self.head.directory / name).write_bytes(make_file(name))
        await self.run("images add one ./image")
        await self.run("images add two ./image-2")
        added = await self.run("bootconfigs add compute --image one --kernel ./vmlinuz --initrd ./initrd --cmdline a")
        assert "Warning" not in added
        return self

    async def change_all(self):
        options = "--image two --kernel ./vmlinuz-2 --initrd ./initrd-2 --cmdline b"
        return await self.run(f"bootconfigs set compute {options}")


@pytest.fixture
async def booting(tmp_path):
    async with LocalHead(tmp_path, settings=f"[boot]\ndirectory = {tmp_path}/boot\n").running() as head:
        yield await Operator(head).prepare()


@pytest.fixture
async def she(tmp_path):
    """On a head without a boot directory, whose former files are unused at once."""
    async with image_site(tmp_path) as head:
        yield await Operator(head).prepare()


async def test_swapped_files_are_a_warning_and_a_finding_until_the_rollback(booting, tmp_path):
    output = await booting.run("bootconfigs set compute --kernel ./initrd --initramfs ./vmlinuz --wait", status=1)
    assert "does not serve the current version of compute: its kernel is a cpio archive" in output
    assert (tmp_path / "boot/compute/kernel").read_bytes() == (booting.head.directory / "vmlinuz").read_bytes()
    assert "the kernel of boot configuration compute is a file of the kind cpio" in output
    assert "the initramfs of boot configuration compute is a kernel" in output
    assert "To roll back: cw-headctl" in output
    assert "file-of-wrong-kind" in await booting.causes()

    await booting.run("bootconfigs rollback compute --wait")
    assert (tmp_path / "boot/compute/kernel").read_bytes() == (booting.head.directory / "vmlinuz").read_bytes()
    assert "file-of-wrong-kind" not in await booting.causes()


@pytest.mark.parametrize("obstacle", ["none", "deleted image", "lost kernel", "frozen"])
async def test_a_rollback_is_offered_only_if_it_works(she, obstacle):
    if obstacle == "deleted image":
        await she.run("images rm one --force --yes")
    if obstacle == "lost kernel":
        (she.head.store / (await she.show())["kernel"]["filename"]).unlink()
    more = ["--frozen"] if obstacle == "frozen" else []
    output = await she.run("bootconfigs set compute --image two --kernel ./vmlinuz-2", *more)
    await she.run("bootconfigs rollback compute", status=0 if "To roll back" in output else 1)


async def test_only_a_known_kind_in_the_wrong_field_is_a_warning(she):
    (she.head.directory / "packed").write_bytes(gzip.compress(make_file("vmlinuz")))
    for line, is_wrong in (
        ("bootconfigs set compute --kernel ./other --initrd ./packed", False),
        ("bootconfigs set compute --kernel ./packed", True),
        ("bootconfigs set compute --kernel ./vmlinuz --initrd ./image", True),
        ("bootconfigs set compute --initrd ./other", False),
        ("images set one --content ./initrd", False),
        ("images set one --content ./vmlinuz", True),
    ):
        assert ("Nodes may not boot" in await she.run(line)) is is_wrong, line
        assert ("file-of-wrong-kind" in await she.causes()) is is_wrong, line


@pytest.mark.parametrize(
    ("cmdline", "cause"),
    [
        ("root=live:url ip=dhcp", "double quotes"),
        ("image=url", "double quotes"),
        ("root=live: ip=dhcp", "double quotes"),
        ("inst.ks=http://server/node.ks", "double quotes"),
        ("inst.ks=http:///node.ks", "double quotes"),
        ("root=live:${image_url}", "Write ${image-url}"),
        ("root=live:$image-url", "Write ${image-url}"),
        ("root=live:{image-url}", "Write ${image-url}"),
        ("ks=http://${next_server}/a", "Write ${next-server}"),
        ("root=live:${image-url} ks=http://${next-server}/${mac}.ks", None),
        ("image_url=${image-url:uristring} url=http://server1/curl root=/dev/sda ks=file:///a", None),
    ],
)
def test_a_variable_that_ipxe_does_not_get_is_a_warning(cmdline, cause):
    after = Record(Kind.BOOTCONFIG, "1" * 32, 1, {"name": "a", "cmdline": cmdline}, "a")
    assert [cause in one for one in warn_about_change(None, after, RelatedObjects([]))] == [True] * bool(cause)


async def test_a_command_that_ends_a_url_names_it(booting):
    assert URL not in await booting.run("bootconfigs set compute --description text")
    assert URL in await booting.run("bootconfigs rm compute --dry-run")
    assert URL in await booting.run("bootconfigs set compute --unset kernel")
    assert "nodes get nothing" in await booting.run("bootconfigs set compute --wait")
    await booting.run("bootconfigs rollback compute")
    renamed = await booting.run("bootconfigs set compute --name cpu")
    assert URL in renamed
    assert URL.replace("compute", "cpu") in renamed
    assert URL.replace("compute", "cpu") in await booting.run("bootconfigs rm cpu --yes")


async def test_a_rollback_restores_all_four_fields_and_a_second_one_undoes_it(she):
    first = await she.show()
    assert "no change" in await she.run("bootconfigs rollback compute", status=1)
    await she.change_all()
    await she.run("bootconfigs set compute --frozen")
    assert "--no-frozen" in await she.run("bootconfigs rollback compute", status=1)
    await she.run("bootconfigs set compute --no-frozen")
    second = await she.show()

    assert first["kernel"]["filename"] in await she.run("bootconfigs rollback compute --dry-run")
    assert await she.show() == second
    for wanted in (first, second):
        await she.run("bootconfigs rollback compute")
        assert await she.show() == wanted


async def test_a_rollback_keeps_no_file_and_takes_files_from_the_trash(she):
    first = await she.show()
    former = {first[field]["filename"] for field in ("kernel", "initramfs")}
    await she.change_all()
    assert await she.head.unused() == former
    await she.run("files rm --yes --force")

    assert set(json.loads(await she.run("--json bootconfigs rollback compute --dry-run"))["restored"]) == former
    assert not any((she.head.store / name).exists() for name in former)
    await she.run("bootconfigs rollback compute")
    assert all((she.head.store / name).exists() for name in former)


async def delete_kernel(she, first):
    (she.head.store / first["kernel"]["filename"]).unlink()


async def overwrite_initramfs(she, first):
    (she.head.store / first["initramfs"]["filename"]).write_bytes(make_file("initrd"))


async def replace_image(she, _):
    await she.run("images set one --content ./other")


async def delete_image(she, _):
    await she.run("images rm one --yes")


async def change_without_a_point(she, _):
    record = await she.head.records.get_by_name(Kind.BOOTCONFIG, "compute")
    changed = replace(record, body=record.body | {"cmdline": "c"})
    await she.head.records.commit(build_put(BOOTCONFIGS, record.uid, changed.body, record.revision))


@pytest.mark.parametrize(
    ("meanwhile", "reason"),
    [
        (delete_kernel, "neither the store nor the trash"),
        (overwrite_initramfs, "has other content"),
        (replace_image, "image one has other content"),
        (delete_image, "was deleted"),
        (change_without_a_point, "its last change is not recorded"),
    ],
)
async def test_a_rollback_that_cannot_restore_everything_changes_nothing(she, meanwhile, reason):
    first = await she.show()
    await she.change_all()
    await meanwhile(she, first)
    second = await she.show()
    assert reason in await she.run("bootconfigs rollback compute", status=1)
    assert await she.show() == second


async def test_the_point_goes_with_its_boot_configuration(she):
    site: ImageSite = she.head
    (uid,) = await site.data("GET", "/bootconfigs")
    await she.change_all()
    await site.watch.observe()
    assert await read_point(site.records, uid)
    await she.run("bootconfigs rm compute --yes")
    await site.watch.observe()
    assert await read_point(site.records, uid) is None


async def test_an_error_page_as_the_booted_image_is_a_warning_and_a_finding(she):
    for page in (
        b"<html>\r\n<head><title>404 Not Found</title></head>",
        b'\n<!DOCTYPE HTML PUBLIC "-//IETF//DTD HTML 2.0//EN">',
        b'<?xml version="1.0"?><Error><Code>AccessDenied</Code></Error>',
        b"404: Not Found",
    ):
        (she.head.directory / "page").write_bytes(page)
        assert "is a web page" in await she.run("images set one --content ./page"), page
    assert detect_kind_of(b'{"errors":[{"code":"UNAUTHORIZED"}]}') == "web page"  # An upload of JSON is refused.
    assert "file-of-wrong-kind" in await she.causes()


async def test_show_and_rm_name_the_image_that_a_rollback_needs(she):
    assert "rollback" not in await she.run("bootconfigs show compute")
    await she.change_all()
    assert re.search(r"(?m)^rollback_image +one \(", await she.run("bootconfigs show compute"))
    assert "rollback" not in await she.run("images rm two --force --dry-run")
    assert "A rollback of boot configuration compute needs the image one." in await she.run("images rm one --dry-run")
    assert "needs the image one, and fails now" in await she.run("images rm one --yes")
    assert re.search(r"(?m)^rollback_image +deleted \(", await she.run("bootconfigs show compute"))


async def test_rm_prints_the_values_of_a_boot_configuration(she):
    before = await she.show()
    output = await she.run("bootconfigs rm compute --yes")
    printed = dict(re.findall(r"(?m)^  (\w+) +(.*)$", output))
    assert printed == {
        "kernel": before["kernel"]["filename"],
        "initramfs": before["initramfs"]["filename"],
        "cmdline": "a",
        "image": f"one ({before['image']})",
        "boot_style": "rwram",
    }
