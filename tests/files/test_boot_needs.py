"""Whatever a boot configuration names is there, or there is a finding."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from uuid import UUID

import pytest

from agent.base.clock import SystemClock
from agent.base.text.formatting import join_some
from agent.copies.local.checker import CopyChecker
from agent.copies.local.named_files import list_named_files
from agent.files.boot_needs import BootNeeds
from agent.records.record import Kind, Record
from agent.records.record_schema import json_roundtrip
from tests.files.small_store import make_site
from tests.support.agents.image_site import ImageSite, image_site
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path, MemoryStore()) as site:
        site.live.mode = replace(site.live.mode, host_name="head1")
        await site.restart()
        await site.add_image("whole")
        await site.add_image("empty", content=None)
        await site.add_image("absent", content={"filename": "absent.img"})
        site.write("el 9/root.img")
        own = site.agent.registry.own_head
        await site.put_head("b" * 32, {**json_roundtrip(own), "url": "https://head2:52390", "host_name": "head2"})
        await site.references.search()
        yield site


async def details(site: ImageSite) -> list[str]:
    result = await BootNeeds(site.agent.files.store, site.references, site.store, lambda: False).examine()
    assert result.is_complete
    return [str(finding.detail) for finding in result.findings]


async def test_a_booted_image_needs_a_file(site: ImageSite) -> None:
    await site.add_bootconfig("good", image="whole")
    assert await details(site) == []
    await site.add_bootconfig("bad", image="empty")
    assert await details(site) == ["bad names image empty, which has no file"]


async def test_a_url_can_have_the_uid_in_any_form(site: ImageSite) -> None:
    uid = str(UUID((await site.objects[Kind.IMAGE].get("empty")).uid)).upper()
    await site.add_bootconfig("bad", cmdline=f"root=live:http://head1/api/v1/image/{uid}/content")
    assert await details(site) == ["bad names image empty, which has no file"]
    await site.files.missing.refresh()
    assert not site.files.missing.objects


async def test_a_repository_needs_a_file_or_a_url_that_leads_somewhere(site: ImageSite) -> None:
    await site.objects[Kind.REPO].create({"name": "os"})
    await site.add_bootconfig("boot", cmdline="inst.repo=http://head1/api/v1/repo/os")
    assert await details(site) == ["boot names repository os, which has no file"]
    await site.objects[Kind.REPO].patch("os", {"urls": ["http://head1/store/el%209/", "http://head1/store/el8/"]})
    assert await details(site) == ["boot names el8, which is not in this head's store"]


async def test_a_file_in_the_command_line_is_needed(site: ImageSite) -> None:
    await site.add_bootconfig("boot", cmdline="root=live:http://10.0.0.1/store/el%209/root.img ro")
    assert await details(site) == []
    (site.store / "el 9/root.img").unlink()
    assert await details(site) == ["boot names el 9/root.img, which is not in this head's store"]


async def test_the_urls_in_a_chain_of_text_files_are_needed(site: ImageSite) -> None:
    (site.store / "el 9/menu.ipxe").write_text("chain next.ipxe")
    await site.add_bootconfig("boot", cmdline="http://head1/pxe/el%209/menu.ipxe", description="http://head1/store/x")
    site.write("bu\u0308ro.img")
    await site.objects[Kind.REPO].create({"name": "os", "iso": {"filename": "whole.img"}})
    absent = "gone.img in el 9/next.ipxe, which is not in this head's store"
    for text, lack in {
        "http://head1/store/gone.img": absent,
        'curl "https://head1.cluster:8443/store/gone.img?v=1"': absent,
        f"file://{site.store}/gone.img": absent,
        f"inst.ks=nfs:nfsvers=4:head1:{site.store}/gone.img": absent,
        "http://head1/pxe/gone.img": absent,
        "x=$(curl http://head1/store/gone.img)": absent,
        "curl http://head1/store/gone.img|sh": absent,
        "<url>http://head1/store/gone.img</url>": absent,
        'urls: ["http://head1/store/gone.img"]': absent,
        'sh -c "curl http://head1/store/gone.img"': absent,
        "http://head1//store/gone.img": absent,
        "http://head1/store//el%209/root.img http://head1/store/x/../el%209/./root.img": None,
        "http://head1/store/bu\u0308ro.img http://head1/store/bu%CC%88ro.img": None,
        "reboot  # was http://head1/store/gone.img": None,
        "http://head1/store/a<node[name]>.img http://head1/store/a[1-2].img http://head1/store/a(1).img": None,
        'get("http://head1/store/gpu" + ver) "http://head1/store/gpu" ~ ver': None,
        "url --url=http://head1/api/v1/repo/os/content http://head1/repo/el9/iso/": None,
        "http://head2/store/gone.img": None,
        "http://head2/image/gone/content": "image gone in el 9/next.ipxe, which does not exist",
        "http://${next-server}/api/v1/image/gone/content": "image gone in el 9/next.ipxe, which does not exist",
        "http://head1/image/empty/content": "image empty in el 9/next.ipxe, which has no content",
        "http://head1/bootconfig/boot/kernel": "boot configuration boot in el 9/next.ipxe, which has no kernel",
        'http://head1/image/whole/content "http://head1/store/el 9/root.img" http://head1/store/el%209/': None,
        "http://head1/store/absent.img http://head1/store/ http://head1/other/gone.img": None,
        "https://mirror.example.org/store/gone.img\n  # http://head1/store/gone.img": None,
        'http://head1/store/${a}.img "http://head1/store/a"$b "http://head1/store/a-" + b http://head1/store/a?': None,
    }.items():
        (site.store / "el 9/next.ipxe").write_text(text)
        assert await details(site) == ([f"boot names {lack}"] if lack else []), text


async def test_only_the_urls_of_boot_configurations_and_of_their_repositories_are_checked(site: ImageSite) -> None:
    gone = "http://head1/store/gone.img"
    (site.store / "image.txt").write_text(gone)
    (site.store / "repo.txt").write_text(gone)
    (site.store.parent / "outside.ks").write_text(gone)
    (site.store / "link.ks").symlink_to(site.store.parent / "outside.ks")
    (site.store / "node.ks").write_text("http://head1/store/lost.img")
    await site.add_image("text", content={"filename": "image.txt"})
    await site.objects[Kind.REPO].create({"name": "os", "iso": {"filename": "repo.txt"}})
    urls = ["api/v1/repo/os", "store/link.ks", "store/node.ks"]
    await site.add_bootconfig("boot", image="text", cmdline=" ".join(f"http://head1/{url}" for url in urls))
    assert await details(site) == ["boot names lost.img in node.ks, which is not in this head's store"]
    await site.references.search()
    (site.store / "node.ks").write_text("")
    assert "lost.img" not in str(await details(site))


async def test_the_url_of_an_object_names_no_path_in_the_store(site: ImageSite) -> None:
    await site.objects[Kind.REPO].create({"name": "os", "urls": ["https://example.org/os"]})
    urls = ["image/whole.img", "image/whole/content", "api/v1/repo/os/iso"]
    await site.add_bootconfig("boot", cmdline=" ".join(f"http://head1/{url}" for url in urls))
    assert await details(site) == ["boot names repository os, which has no iso"]


async def test_the_store_is_preferred_to_an_alias_that_starts_alike(site: ImageSite) -> None:
    urls = [f"/{site.store.parts[1]}/whole.img", f"{site.store}/gone.img", "/pub/el%209", "/pub/other.img"]
    await site.add_bootconfig("boot", cmdline=" ".join(f"http://head1{url}" for url in urls))
    assert await details(site) == ["boot names gone.img, which is not in this head's store"]


async def test_the_check_is_incomplete_while_the_objects_are_unknown() -> None:
    setup = make_site("text")
    setup.references.away = "the database is away"
    result = await BootNeeds(setup.store, setup.all_references, Path("/store"), lambda: False).examine()
    assert not result.is_complete


async def test_a_namesake_does_not_stand_in_for_the_file_of_a_url(site: ImageSite) -> None:
    site.write("store/inner.img")
    urls = ["pxe/whole.img", "pxe/store/inner.img", "store/inner.img", "pxe/el8/whole.img", "store/el7/whole.img"]
    await site.add_bootconfig("boot", cmdline=" ".join(f"http://head1/{url}" for url in urls))
    lacks = [f"boot names {name}/whole.img, which is not in this head's store" for name in ("el7", "el8")]
    assert await details(site) == [join_some(lacks)]


@pytest.mark.parametrize(
    ("filename", "state"),
    [
        ("{store}/el 9/root.img", "there"),
        ("/var/www/el 9/root.img", "there"),
        ("/store/inner.img", "there"),
        ("./el 9//root.img", "there"),
        ("el8/whole.img", "missing"),
        ("root.img", "missing"),
        ("{store}/el8/whole.img", "missing"),
        ("{store}/cut/whole.img", "empty"),
        ("/var/www/cut/whole.img", "empty"),
    ],
)
async def test_the_checks_agree_on_the_file_of_a_field(site: ImageSite, filename: str, state: str) -> None:
    filename = filename.format(store=site.store)
    site.write("store/inner.img")
    site.write("cut/whole.img")
    (site.store / "cut/whole.img").write_bytes(b"")
    image = Record(Kind.IMAGE, "c" * 32, 1, {"content": {"filename": filename}})

    missing = await site.files.missing.check(await site.files.missing.list_uses([image]))
    assert [use.found for use in missing] == {"there": [], "missing": [None], "empty": [0]}[state]

    checker = CopyChecker(DISKS, site.store, MemoryState(), SystemClock())
    copies = await checker.inspect(list_named_files([image], site.store).values())
    assert (copies[filename].found is None) == (state == "missing")
