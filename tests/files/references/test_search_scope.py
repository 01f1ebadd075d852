"""Which texts of a root file system, of a mirror and of `[files] unsearched` are read."""

import pytest

from agent.ctl.commands.files.kept_views import format_kept
from agent.files.findings import check_keep_patterns
from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.roots.configured import MAX_UNSEARCHED_FILES, ScanFilter
from tests.files.small_store import BINARY, URL, make_site
from tests.support.agents.local_head import LocalHead
from tests.support.machine.store_files import put

pytestmark = pytest.mark.release

SCRIPT = f"curl {URL}/driver.bin".encode()


async def is_read(setup, path):
    setup.store.put(path, SCRIPT)
    setup.store.put("driver.bin", BINARY)
    unused = await setup.unused()
    assert path not in unused
    return "driver.bin" not in unused


@pytest.mark.parametrize(
    ("word", "path", "expected"),
    [
        ("", "usr/bin/gpu.sh", False),
        ("PATH=/usr/bin", "usr/bin/gpu.sh", False),
        ("cp a /var/lib/", "var/lib/gpu.sh", False),
        ("gpu.sh $name.sh", "usr/bin/gpu.sh", False),
        ("$name.py", "opt/conda/site-packages/gpu.py", False),
        (f"{URL}/node/usr/share/site/$name.sh", "usr/bin/gpu.sh", False),
        (f"{URL}/node/usr/share/site/$name.sh", "usr/share/site/gpu.sh", True),
        (f"{URL}/node/usr/share/site/", "usr/share/site/gpu.sh", True),
        ("http://head1/tools/gpu.sh", "usr/share/site/gpu.sh", True),
        ("/bin/gpu.sh", "usr/bin/gpu.sh", True),
        ("/etc/rc.local", "etc/rc.local", True),
        ("/usr/local/bin/$name.sh", "usr/local/bin/gpu.sh", True),
        ("gpu.sh", "opt/site/gpu.sh", True),
        ("", "usr/share/site/gpu.ks", True),
    ],
)
async def test_a_text_in_a_root_file_system(word, path, expected):
    libraries = [f"node/usr/lib/{number}.so" for number in range(MAX_SMALL_TREE)]
    setup = make_site(f"root=nfs:head1:/store/node\n{word}", "node/usr/bin/true", *libraries)
    setup.store.symlinks = {"node/bin": "node/usr/bin"}
    assert await is_read(setup, f"node/{path}") == expected


async def test_an_overlay_is_no_root_file_system():
    assert await is_read(make_site(f"{URL}/overlay/", "overlay/usr/lib/a.so"), "overlay/usr/bin/gpu.sh")


@pytest.mark.parametrize("index", ["linux-64/repodata.json", "build_cache/index.json", "build_cache/a.spec.json.sig"])
async def test_the_index_of_a_mirror_is_read_only_by_its_path(index):
    assert not await is_read(make_site(f"{URL}/mirror/ {URL}/mirror/{index.split('/')[0]}/"), f"mirror/{index}")
    assert await is_read(make_site(f"{URL}/mirror/{index}"), f"mirror/{index}")


@pytest.mark.parametrize(
    ("key", "word", "path", "expected", "shown"),
    [
        ("big", "text", "big/a.sh", False, ["big/"]),
        ("big", f"{URL}/big/ {URL}/big/$name.sh # {URL}/big/a.sh", "big/a.sh", False, ["big/"]),
        ("/store/big/", f"{URL}/big/deep/a.sh", "big/deep/a.sh", True, ["big/"]),
        ("big", "text", "big/deep/a.ks", True, ["big/"]),
        ("big/a.ks", f"{URL}/big/a.ks", "big/a.ks", False, ["big/a.ks"]),
        ("big, big/*.ks", f"{URL}/big/deep/a.ks", "big/deep/a.ks", False, ["big/", "big/deep/a.ks"]),
    ],
)
async def test_a_text_that_the_key_matches(key, word, path, expected, shown):
    setup = make_site(word)
    setup.set(unsearched=(key,))
    assert await is_read(setup, path) == expected
    assert (await setup.service.find_unused()).meta["unsearched"] == shown
    removal = await setup.service.remove({path}, overrule=True, force=True)
    assert (removal.removed, removal.meta["unsearched"]) == ([], shown)


def test_a_scan_lists_a_bounded_number_of_unsearched_files():
    scan = ScanFilter(KeepPatterns(["big"], []))
    many = ["big/a"] * MAX_UNSEARCHED_FILES
    assert scan.select("big", many) == many
    assert scan.select("big/deep", ["big/deep/a.rpm", "big/deep/a.ks"]) == ["big/deep/a.ks"]
    assert scan.select("other", ["other/a.rpm"]) == ["other/a.rpm"]
    assert scan.incomplete == {"big/deep"}


@pytest.mark.parametrize("pattern", ["hosts/n7", "n[7]", "hosts/?7/*.img", "hosts/*"])
async def test_keep_matches_through_any_of_many_links(pattern):
    setup = make_site("text", "shared/a.img", "b.img")
    setup.store.symlinks = {f"hosts/n{number}": "shared" for number in range(20)}
    setup.set(keep=(pattern,))
    assert await setup.unused() == ["b.img"]


async def test_the_key_also_holds_for_texts_that_no_scan_lists(tmp_path):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0.0)
    for name, directory in (("one", tmp_path / "nfs"), ("two", tmp_path / "nfs"), ("three", head.store / ".ks")):
        put(head.store, f"{name}.iso")
        put(directory, f"{name}.ks", f"curl {URL}/{name}.iso")
    (head.store / "out").symlink_to(tmp_path / "nfs")
    (head.store / "link.ks").symlink_to(tmp_path / "nfs/two.ks")
    cases = {"out/one.ks": {"one.iso"}, "link.ks": {"two.iso"}, ".ks/three.ks": {"three.iso"}, "out/": set()}
    async with head.built(), head.serving(tasks=[]):
        cmdline = f"a={URL}/out/one.ks b={URL}/link.ks c={URL}/.ks/three.ks"
        await head.data("POST", "/bootconfigs", {"name": "node", "cmdline": cmdline})
        for pattern, unused in cases.items():
            head.set("files", unsearched=(pattern,))
            assert await head.unused() == unused
            assert (await head.answer("GET", "/head/files/unused"))["meta"]["unsearched"] == [pattern]


@pytest.mark.parametrize("word", ["/alias/my setup.sh", "alias/my setup.sh", "my setup.sh"])
async def test_a_quoted_name_with_a_space_may_be_in_any_directory(word):
    assert await is_read(make_site(f'sh "{word}"'), "scripts/my setup.sh")


@pytest.mark.parametrize(
    ("word", "name", "expected"),
    [
        ("post/install.spack", "install.spack", True),
        ("post/$step.spack", "install-0.23.spack", True),
        ("post/", "install.spack", True),
        ("post/", f"zlib-1.3-{'a' * 32}.spack", False),
        ("post/setup.conda", "setup.conda", True),
        ("alias/setup.deb", "setup.deb", True),
        ("post/", "setup.deb", False),
        ("post/$name.deb", "setup.deb", False),
        ("post/zlib-1.3.rpm", "zlib-1.3.rpm", False),
        ("post/initrd.gz", "initrd.gz", False),
    ],
)
async def test_a_script_with_the_ending_of_a_package(word, name, expected):
    assert await is_read(make_site(f"http://head1/{word}"), f"post/{name}") == expected


@pytest.mark.parametrize(
    ("key", "meant", "other"),
    [
        ("/store/el9", "el9", "post/el9"),
        ('"/store/el*/"', "el9", "post/el9"),
        ("/store/el9", "el9", "store/el9"),
        ("/el9", "el9", "post/el9"),
        ("./el9", "el9", "post/el9"),
        ("/store/Rocky 9", "Rocky 9", "post/9"),
        ("Rocky 9", "mirrors/Rocky 9", "Rocky"),
        ("/store/{el8,el9,el10}", "el9", "post/el9"),
        ("/store/el9", "el9", "linked"),
        ("/store/current", "el9", "post/current"),
    ],
)
async def test_the_key_keeps_all_that_it_may_mean_and_hides_only_what_it_does_mean(key, meant, other):
    setup = make_site("$role.sh", f"{other}/a.img")
    setup.store.symlinks = {"el9/scripts": "linked", "current": "el9"}
    setup.set(unsearched=(key,))
    assert not await is_read(setup, f"{meant}/gpu.sh")
    assert await is_read(setup, f"{other}/gpu.sh")
    assert await setup.unused() == []


async def test_a_pattern_that_matches_nothing_is_named():
    setup = make_site("text", "mirrors/conda/a-1.conda")
    setup.set(unsearched=("mirror/conda", "/store/conda", "mirrors", "mirrors/conda", "*.conda"))
    meta = (await setup.service.find_unused()).meta
    assert meta["unmatched_unsearched"] == ["mirror/conda", "/store/conda"]
    assert "`mirror/conda` of [files] unsearched matches no file" in repr(format_kept(meta))


async def test_an_unmatched_path_that_still_keeps_files_is_not_said_to_protect_nothing():
    setup = make_site("text", "mirrors/conda/a-1.conda")
    setup.set(unsearched=("/store/conda",))
    result = await setup.service.find_unused()
    (finding,) = check_keep_patterns(result.meta["unmatched_unsearched"], "unsearched")
    assert result.unused == []
    assert "protects nothing" not in str(finding.detail)
