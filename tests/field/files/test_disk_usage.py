"""An administrator with a full disk looks for what takes the space, and frees it."""

import asyncio
import json
import os
import re
import shlex

import pytest

from agent.files.references.match.layout import MAX_SMALL_TREE
from tests.field.files.local_site import UNUSED, URL, boot, local
from tests.support.ctl.terminal import on_screen
from tests.support.machine.store_files import put, put_system

__all__ = ["local"]

KIB = 1024


def put_sized(head, name, kib):
    path = put(head.store, name)
    path.write_bytes(b"hsqs".ljust(kib * KIB, b"\0"))
    return path


def put_distribution(head, top, packages=3):
    put(head.store, f"{top}/.treeinfo", "[variant-BaseOS]\npackages = BaseOS/Packages\nrepository = BaseOS\n")
    return [put_sized(head, f"{top}/BaseOS/Packages/tool{number}-1.rpm", 8) for number in range(packages)]


async def boot_menu(head, text, directory=""):
    put(head.store, "menu.cfg", text)
    await boot(head, f"menu={URL}/{directory}menu.cfg")


async def screen(head, *words):
    return "\n".join(await asyncio.to_thread(on_screen, head.unix, *words, columns=160))


async def usage(head, directory):
    return json.loads((await head.ctl("files", "usage", directory, "--json")).stdout)


async def follow(head, shown, part, *more):
    (line,) = (line for line in re.findall(r"cw-headctl (.*)", shown) if part in line)
    return await screen(head, *more, *shlex.split(line))


@pytest.mark.release
async def test_usage_divides_each_entry_and_gives_the_main_reason(local):
    put_distribution(local, "el7", 30)
    for name, kib in {"iso/new.iso": 40, "iso/old.iso": 80, "iso/rescue.iso": 20, "el7/rescue.iso": 12}.items():
        put_sized(local, name, kib)
    os.link(local.store / "iso/new.iso", local.store / "iso/a-twin.iso")
    local.set("files", keep=("rescue*",))
    await boot_menu(local, f"initrd {URL}/iso/new.iso\nLABEL el7\n")

    el7, iso, *_ = (await usage(local, "."))["entries"]

    parts = ("size", "needed", "guessed", "unused", "other")
    assert [el7[part] / KIB for part in parts] == [252, 0, 240, 0, 12]
    assert [iso[part] / KIB for part in parts] == [140, 40, 0, 80, 20]
    assert (el7["reason"], iso["reason"]) == ('"el7" in menu.cfg:2', "bootconfig node through menu.cfg:1")
    assert el7["other_reason"] == iso["other_reason"] == "matches `rescue*` of files.keep"


@pytest.mark.release
async def test_usage_says_that_files_are_young(local):
    local.set("files", min_age=3600.0)
    assert "files.min_age" in await screen(local, "files", "usage", ".")


@pytest.mark.release
async def test_usage_takes_a_directory_as_people_type_it(local):
    put(local.store, "el7/a.rpm")
    put(local.store, "el70/b.rpm")
    (local.store / "current").symlink_to("el7")
    (local.store / "outside").symlink_to(local.store.parent)
    (local.store / "empty").mkdir()
    for name in ("current", "el7", "el7/", "./el7", f"{local.store}/el7", "el7/a.rpm"):
        assert [entry["name"] for entry in (await usage(local, name))["entries"]] == ["el7/a.rpm"], name
    for name in (".", "./", str(local.store), f"{local.store}/"):
        assert (await usage(local, name))["total"]["files"] == 5, name
    assert (await usage(local, "empty"))["entries"] == []
    put(local.store, ".cache/a.iso")
    for name in (".cache", "outside"):
        assert (await usage(local, name))["unmeasured"] == [name]
    for name in ("el", "..", "/", "/etc", "outside/state", "a%00", "x" * 300):
        await local.answer("GET", f"/head/files/usage/entries?directory={name}", status=404)


@pytest.mark.release
async def test_usage_lists_only_the_largest_entries_and_counts_all(local):
    for number in range(250):
        put_sized(local, f"flat/{number}.rpm", 8 if number == 77 else 4)
    found = await usage(local, "flat")
    assert (len(found["entries"]), found["entries_total"], found["total"]["size"]) == (100, 250, 1004 * KIB)
    assert found["entries"][0]["name"] == "flat/77.rpm"
    assert "230 more" in await screen(local, "files", "usage", "flat")


@pytest.mark.release
async def test_the_screens_lead_to_each_command_and_destroy_nothing_for_a_guess(local):
    retired = put_distribution(local, "-el 6", 2)
    guessed = put_distribution(local, "el7", 5)
    put_sized(local, "old.img", 12)
    await local.data("POST", "/images", {"name": "former", "content": {"filename": "old.img"}})
    await local.data("POST", "/bootconfigs", {"name": "former", "image": "former"})
    await local.data("DELETE", "/bootconfig/former")
    (local.store / "el7/.treeinfo").unlink()
    await boot_menu(local, "LABEL el7\n")

    shown = await follow(local, await screen(local, "files", "usage"), "files usage")

    assert "files usage" not in (await local.ctl("files", "usage")).stdout
    assert "unused image former" in shown
    assert "images prune" in await follow(local, shown, "images ls")
    assert "menu.cfg:1" in await follow(local, shown, "--overrule", "--yes")
    assert "Empty directories stay" in await follow(local, shown, "--recursive", "--yes")
    assert all(path.exists() for path in guessed)
    assert not any(path.exists() for path in retired)
    await follow(local, await screen(local, "files", "usage", "."), "empty-trash", "--yes")
    assert await local.data("GET", "/head/files/trash") == []


@pytest.mark.release
@pytest.mark.parametrize("alias", ["", "alias/"])
async def test_a_distribution_is_explained_by_the_guess_from_outside(local, alias):
    for top in ("el7", "el8"):
        put_distribution(local, top)
    await boot_menu(local, "LABEL el7\nLABEL el8\n", alias)
    groups = (await local.answer("GET", UNUSED))["meta"]["kept_groups"]
    found = [(group["place"], group["overrule"]) for group in groups if group["first"] != "menu.cfg"]
    assert found == [("menu.cfg:1", "el7"), ("menu.cfg:2", "el8")]


@pytest.mark.release
async def test_the_example_of_a_group_is_its_largest_file(local):
    put_sized(local, "iso/a.bin", 4)
    put_sized(local, "iso/dvd.bin", 40)
    await boot_menu(local, "APPEND iso\n")
    assert "such as iso/dvd.bin" in (await local.ctl("files", "unused")).stdout


@pytest.mark.release
async def test_a_terminal_shows_an_unused_directory_as_one_line(local):
    put_distribution(local, "pub/el7", 30)
    for name in ("pub/el70/a.img", "pub/el70/b.img", "pub/el70/rescue.img", "live/c.img", "live/d.img"):
        put(local.store, name)
    (local.store / "live/now").symlink_to("../k0")
    local.set("files", keep=("rescue*",))
    await boot(local, f"a={URL}/live/now")
    for words in (["unused"], ["rm", "--dry-run"], ["rm", "--yes", "--force"]):
        assert (await local.ctl("files", "unused")).stdout.count(".rpm") == 30
        shown = await screen(local, "files", *words)
        assert all(part in shown for part in ("pub/el7/", "30 files", "pub/el70/a.img", "live/c.img"))
        assert "tool7" not in shown


@pytest.mark.release
async def test_overruling_groups_by_word_and_omits_what_goes_too(local):
    put_distribution(local, "el7")
    put(local.store, "el7/first.img")
    put(local.store, "el7/second.img")
    put(local.store, "el7/isolinux.cfg", "# first.img\n")
    put(local.store, "el7/needed.cfg", "# second.img\n")
    for number in range(9):
        put(local.store, f"hosts/{number}.cfg", "LABEL el7\n")
    await boot(local, f"a={URL}/hosts/ b={URL}/el7/needed.cfg")
    plan = (await local.ctl("files", "rm", "--overrule", "--dry-run", "el7")).stdout
    assert plan.count("may refer to") == 2, plan
    outside, staying = sorted(line for line in plan.splitlines() if "may refer to" in line)
    assert "and 6 more" in outside
    assert "el7/needed.cfg:1" in staying


@pytest.mark.release
async def test_references_lists_what_only_a_command_line_names(local):
    put(local.store, "live.img")
    put(local.store, "a.iso")
    await boot(local, f"root=live:{URL}/live.img")
    await local.data("POST", "/repos", {"name": "extras", "urls": [f"file://{local.store}/a.iso"]})
    uses = await local.data("GET", "/head/files/references")
    assert sorted(use["filename"] for use in uses) == ["a.iso", "i0", "k0", "live.img"]


@pytest.mark.release
async def test_the_refusal_of_a_directory_names_the_option_that_applies(local):
    files = [put(local.store, f"{top}/{top}-tool.rpm") for top in ("el6", "el7", "el8", "el9")]
    local.set("files", keep=("el8",))
    await boot_menu(local, f"LABEL el7\nLABEL el8\nrepo {URL}/el9/\n")
    for name, options in {"el6/": ["--recursive"], "el7": ["--overrule"], "el8": [], "el9": []}.items():
        done = await local.ctl("files", "rm", "--yes", name)
        assert (done.returncode, re.findall("--recursive|--overrule", done.stdout)) == (3, options)
    assert all(path.exists() for path in files)


async def test_a_recursive_removal_needs_a_real_directory_consent_and_force(local):
    files = put_distribution(local, "el7", 9)
    (local.store / "current").symlink_to("el7")
    await boot(local, "quiet")
    removal = ("files", "rm", "--recursive")
    assert (await local.ctl(*removal, "--yes", "--force")).returncode == 2
    for name in ("", ".", "./", "/", "..", "el7/..", "el", "current", "current/", "current/BaseOS", str(local.store)):
        assert (await local.ctl(*removal, "--yes", "--force", name)).returncode == 3, name
    assert (await local.ctl(*removal, "--force", "el7")).returncode != 0
    assert "--force" in (await local.ctl(*removal, "--yes", "el7")).stderr
    plan = {"plan": [{"filename": "el7", "modified": ""}]}
    assert await local.data("POST", "/head/files/remove?recursive=1&force=1", plan) == []
    assert all(path.exists() for path in files)

    assert (await local.ctl(*removal, "--yes", "--force", "el7/")).returncode == 0
    assert list(files[0].parent.iterdir()) == []


@pytest.mark.release
async def test_a_recursive_removal_says_briefly_what_stays(local):
    for name in ("old.iso", "maybe.iso", *(f"el9/{number}.rpm" for number in range(1100))):
        put(local.store, f"pub/{name}")
    await boot_menu(local, f"repo {URL}/pub/el9/\n# maybe.iso\n")
    done = await local.ctl("files", "rm", "--recursive", "--yes", "pub")
    said = done.stdout
    assert done.returncode == 0
    assert all(part in said for part in ("Removed pub/old.iso", "menu.cfg:2", "bootconfig node", "1101 files"))
    assert len(said.splitlines()) < 10


@pytest.mark.release
@pytest.mark.parametrize("cmdline", ["root=nfs:10.0.0.1:/chroots/compute", "nfsroot=10.0.0.9:/export/compute"])
async def test_a_retired_root_is_explained_by_the_script_that_names_it(local, cmdline):
    put_system(local.store / "chroots/compute")
    for number in range(MAX_SMALL_TREE + 1):
        put(local.store, f"chroots/compute/usr/lib/lib{number}.so", b"")
    put(local.store, "chroots/compute/usr/local/sbin/report.sh", "#!/bin/sh\ncurl http://10.0.0.1/chroots/\n")
    put_sized(local, "chroots/retired/rootfs.img", 400)
    await boot(local, cmdline)
    place = "chroots/compute/usr/local/sbin/report.sh:2"

    retired, _ = (await usage(local, "chroots"))["entries"]
    kept = (await local.answer("GET", UNUSED))["meta"]["kept"]

    assert retired["reason"].endswith(place)
    assert next(file["reason"] for file in kept if "retired" in file["filename"]).endswith(place)
    if cmdline.startswith("root="):  # Otherwise one guess keeps all of `chroots`.
        assert (await usage(local, "."))["entries"][0]["reason"].endswith(place)


@pytest.mark.release
async def test_an_old_release_is_explained_by_the_line_of_the_base_url(local):
    put_sized(local, "releases/9.3/vmlinuz", 40)
    put_sized(local, "releases/9.4/vmlinuz", 8)
    await boot_menu(local, f"#!ipxe\nset base {URL}/releases\nkernel ${{base}}/9.4/vmlinuz\n")

    assert re.search(r"9\.3/ .* bootconfig node through menu\.cfg:2", await screen(local, "files", "usage", "releases"))
    assert "through menu.cfg:2" in await screen(local, "files", "rm", "--recursive", "--dry-run", "releases/9.3")
