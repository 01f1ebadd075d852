"""The texts of a kept root that no path leads to, and those that a script singles out in a source tree."""

import pytest

from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.match.rootfs_texts import MAX_SINGLED_OUT
from agent.files.references.service import References
from agent.files.references.texts.other_heads import Hosts, OtherHeads
from agent.files.references.texts.reader import MAX_SMALL_TREES_SIZE, Quota, TextCache, TextReader, Unread
from tests.files.references.match.test_root_file_systems import COPY, DOWNLOAD, DRIVER, keeps_driver, make_root, sources
from tests.files.small_store import BINARY, URL
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release

SCRIPT = "usr/local/sbin/firstboot"
LIBRARY = "usr/local/lib/site/gpu.py"
SOFTWARE = sources("opt/site") | sources("usr/local/lib/site")


@pytest.mark.parametrize("path", [SCRIPT, LIBRARY, "var/spool/cron/admin", "home/admin/setup.sh", "opt/site/a/b.md"])
async def test_a_location_counts_wherever_the_site_writes_while_the_root_is_kept(path):
    texts = SOFTWARE | {path: DOWNLOAD}
    assert (await make_root(texts).kept())[DRIVER] == f'may be meant by "{DRIVER}" in node/{path}:1'
    assert not await keeps_driver(make_root(SOFTWARE | {path: COPY}))
    setup = make_root(texts, boot="text")
    assert not await keeps_driver(setup)
    for pattern in ("node", "node/*"):
        setup.set(keep=(pattern,))
        assert await keeps_driver(setup)
    setup.set(keep=("node",), unsearched=(f"node/{path}",))
    assert not await keeps_driver(setup)


@pytest.mark.parametrize("path", ["usr/bin/a", "var/log/a", "opt/a/site-packages/a.py", "srv/a/repodata.json"])
async def test_the_files_of_package_managers_are_not_searched(path):
    assert not await keeps_driver(make_root({path: DOWNLOAD}))


@pytest.mark.parametrize("path", [SCRIPT, LIBRARY, "etc/cron.d/site"])
@pytest.mark.parametrize(
    "text",
    [
        f"get http://10.0.0.1:8080/{DRIVER}",
        f'get(f"http://{{head}}/{DRIVER}")',
        f'get("http://%s/{DRIVER}" % head)',
        f'get("http://" + head + "/{DRIVER}")',
        "get http://$head/media/gpu/$name",
        "mount head:/store/media /mnt",
        "rsync -a head::media /mnt",
        f'@reboot root curl -O "$HEAD"/{DRIVER}',
        f"wget -q \\\n  ${{HEAD}}/{DRIVER}",
        f"wget 10.0.0.1:8080/{DRIVER}",
        f'BASE = "http://head"\nget(f"{{BASE}}/{DRIVER}")',
        f'BASE = "http://head/"\nget(BASE + "{DRIVER}")',
        f'base: http://head\nurl: "{{{{ base }}}}/{DRIVER}"',
        f'my $base = "http://head";\nget("$base/{DRIVER}");',
        f"main() {{ get $base/{DRIVER}; }}\nbase=http://head",
    ],
)
async def test_the_ways_to_name_a_head(path, text):
    assert await keeps_driver(make_root(SOFTWARE | {path: text}))


@pytest.mark.parametrize("host", ["www.example.org", "127.0.0.1"])
async def test_another_host_counts_only_outside_recognized_software(host):
    text = f"http://{host}/{DRIVER}"
    assert await keeps_driver(make_root(SOFTWARE | {"opt/site/gpu.py": text}))
    assert not await keeps_driver(make_root(SOFTWARE | {LIBRARY: text}))


@pytest.mark.parametrize("path", ["$a", "$a/$b", "$a-$b", "${a}_$b.$c", "{name}", "%s", "%s-%s"])
async def test_a_path_of_variables_keeps_nothing(path):
    setup = make_root({SCRIPT: f'get "http://head/{path}"'})
    setup.store.put("old-9_1.iso", BINARY)
    assert await setup.unused() == [DRIVER, "old-9_1.iso"]


@pytest.mark.parametrize("path", [SCRIPT, LIBRARY])
async def test_a_downloaded_script_is_read_in_full(path):
    setup = make_root(SOFTWARE | {path: f"curl {URL}/post.sh"})
    setup.store.put("post.sh", COPY.encode())
    assert await keeps_driver(setup)


async def test_an_example_url_in_a_library_has_no_software_read_in_full():
    assert not await keeps_driver(make_root(SOFTWARE | {LIBRARY: "http://host/a.py", "usr/lib/a.py": COPY}))


@pytest.mark.parametrize(
    ("line", "path"),
    [
        ("wget -i wanted.txt", "wanted.txt"),
        ("run-parts /mnt/sysimage/opt/site/hooks.d", "hooks.d/10-gpu"),
        ("run-parts hooks.d", "hooks.d/10-gpu"),
        ("for hook in $top/hooks.d/*", "hooks.d/gpu.py"),
        ("play /opt/site/roles", "roles/a/tasks/main.yml"),
        ('load("drivers.yaml")', "drivers.yaml"),
        ('load(f"{role}.yaml")', "roles/a.yaml"),
        ('run("other.py")', "other.py"),
    ],
)
async def test_a_text_that_a_script_singles_out_is_read_in_full(line, path):
    texts = sources("opt/site") | {f"opt/site/{path}": COPY, "opt/site/first.py": line, "opt/site/a.rst": line}
    assert await keeps_driver(make_root(texts, line))
    assert await keeps_driver(make_root(texts, "python first.py"))
    assert not await keeps_driver(make_root(texts, "cat a.rst"))


@pytest.mark.parametrize(
    ("line", "path"),
    [
        ("import tools", "tools/a.py"),
        ("__init__.py", "tools/__init__.py"),
        ("tool*.py", "tools.py"),
        ("cd /opt/site", "notes"),
        ("t*.*", "tools.conf"),
        ("$a install tools", "install-tools"),
    ],
)
async def test_the_common_words_of_a_program_single_out_nothing(line, path):
    texts = sources("opt/site") | {"opt/site/first.py": line, f"opt/site/{path}": COPY}
    assert not await keeps_driver(make_root(texts, "python first.py"))


@pytest.mark.parametrize("line", ["run-parts /opt/site/hooks", "load $name.conf"])
@pytest.mark.parametrize("others", [MAX_SINGLED_OUT - 1, MAX_SINGLED_OUT])
async def test_a_word_singles_out_only_a_few_texts(line, others):
    texts = sources("opt/site") | sources("opt/site/hooks", ".conf", others) | {"opt/site/hooks/a.conf": COPY}
    assert await keeps_driver(make_root(texts, line)) == (others < MAX_SINGLED_OUT)


@pytest.mark.parametrize("count", [1, MAX_SMALL_TREE])
async def test_a_head_without_the_root_is_told_to_follow_texts_that_are_no_small_tree(count):
    setup = make_root({f"srv/a/{n}": "http://head/other" for n in range(count)} | {"etc/rc.local": DOWNLOAD})
    assert await keeps_driver(setup)
    texts = (await setup.all_references.tell_texts("", fresh=False)).table.unpack()
    assert {text.is_root for text in texts if text.path.startswith("node/")} == {count > 1}


async def test_the_pieces_of_a_singled_out_text_have_no_other_program_read():
    texts = sources("opt/site") | {"opt/site/a.txt": "$a install tools", "opt/gcc/install-tools/fix.sh": COPY}
    assert not await keeps_driver(make_root(texts, "cat a.txt"))


@pytest.mark.parametrize(
    "example", ['"//box/gadgets"', '"DirName:/gadgets"', "http://box/gadgets/run.py", "http://10.1.2.3/kit/gadgets/"]
)
@pytest.mark.parametrize("place", ["usr/local/lib/site/kit", "usr/local/lib/site/site-packages/kit"])
async def test_an_example_in_software_has_no_software_read_in_full(example, place):
    texts = SOFTWARE | {f"{place}/gadgets/run.py": COPY}
    assert not await keeps_driver(make_root(texts | {LIBRARY: example}))
    assert await keeps_driver(make_root(texts | {SCRIPT: example}))


@pytest.mark.parametrize("place", ["usr/local/sbin", "etc/site", "usr/libexec", "opt/site"])
@pytest.mark.parametrize("end", ["hooks/post.sh", "hooks/"])
async def test_a_text_outside_recognized_software_is_read_in_full_if_software_names_it(place, end):
    texts = SOFTWARE | {LIBRARY: f"get http://boot/node/{place}/{end}", f"{place}/hooks/post.sh": COPY}
    assert await keeps_driver(make_root(texts))


def name_head(setup, name):
    setup.all_references = References(
        DISKS, [setup.references], lambda: None, setup.store, setup.text_state, setup.live, setup.clock, LoneHead(name)
    )
    return setup


class LoneHead(OtherHeads):
    """A cluster of one head with this name."""

    def __init__(self, name):
        self._name = name

    def list_hosts(self):
        return Hosts({self._name}, set())


@pytest.mark.parametrize("text", [f'"c:/{DRIVER}"', f'"C:/{DRIVER}"', f"http://c/{DRIVER}"])
async def test_a_single_letter_is_a_drive_only_in_software_and_unless_a_head_has_that_name(text):
    assert not await keeps_driver(name_head(make_root(SOFTWARE | {LIBRARY: text}), "d"))
    assert await keeps_driver(name_head(make_root(SOFTWARE | {LIBRARY: text}), "c"))
    for path in (SCRIPT, "opt/site/gpu.py"):
        assert await keeps_driver(make_root(SOFTWARE | {path: text}))


@pytest.mark.parametrize("example", ['"http://box/gadgets/"\n"//server/some/place"', "http://server/kit/gadgets/"])
async def test_software_has_no_directory_of_software_read_in_full_whatever_the_name_of_the_head(example):
    texts = SOFTWARE | {"usr/local/lib/site/kit/gadgets/run.py": COPY}
    assert not await keeps_driver(name_head(make_root(texts | {LIBRARY: example}), "server"))
    assert await keeps_driver(name_head(make_root(texts | {SCRIPT: example}), "server"))
    own = SOFTWARE | {"etc/kit/gadgets/run.py": COPY, LIBRARY: example}
    assert await keeps_driver(name_head(make_root(own), "server"))


async def test_the_name_of_a_head_is_no_example():
    texts = SOFTWARE | {LIBRARY: "http://box/node/usr/local/lib/site/run.py", "usr/local/lib/site/run.py": COPY}
    assert await keeps_driver(name_head(make_root(texts), "box"))


@pytest.mark.parametrize("name", ["a.h", "a.html", "a.info", "share/man/man1/a.1"])
async def test_the_manuals_and_compiler_sources_of_software_count_only_if_something_names_them(name):
    path = f"usr/local/lib/site/{name}"
    assert not await keeps_driver(make_root(SOFTWARE | {path: DOWNLOAD}))
    assert await keeps_driver(make_root(SOFTWARE | {path: DOWNLOAD}, f"cat {name}"))


@pytest.mark.parametrize("path", ["opt/site/a.c", "opt/site/a.html", "home/admin/a.info", "etc/a.html"])
async def test_such_files_count_outside_recognized_software(path):
    assert await keeps_driver(make_root(SOFTWARE | {path: DOWNLOAD}))


async def test_equal_texts_share_a_scan_but_only_within_their_quota():
    store = MemoryFiles()
    for name in ("a", "b"):
        store.put(name, f"wget head/{DRIVER}".encode())
    reader = TextReader(store, TextCache())
    plain = await reader.read(["a"], Quota.LOCATIONS)
    scripts = await reader.read(["a", "b"], Quota.ROOTFS_LOCATIONS)
    assert not plain["a"].lines
    assert scripts["a"].lines
    assert scripts["a"] is scripts["b"]


async def test_each_copy_of_a_text_counts_towards_the_quota_in_the_first_search_as_in_a_later_one():
    store = MemoryFiles()
    text = "".join(f"http://head/{number}{'a' * 1000}\n" for number in range(200))
    names = [str(number) for number in range(MAX_SMALL_TREES_SIZE // 200_000 + 1)]
    for name in names:
        store.put(name, text.encode())
    cache = TextCache()
    first = await TextReader(store, cache).read(names, Quota.ROOTFS_LOCATIONS)
    assert first[names[0]].lines
    assert first[names[-1]] is Unread.OVER_LIMIT
    assert await TextReader(store, cache).read(names, Quota.ROOTFS_LOCATIONS) == first
