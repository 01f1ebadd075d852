"""What a site adds to a root file system: its configuration, its scripts, and software."""

import pytest

from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.match.software import MAX_SITE_SOURCES
from agent.files.references.roots.configured import MAX_KEPT_SYSTEM_FILES
from tests.files.small_store import HOUR, URL, make_site

pytestmark = pytest.mark.release

DRIVER = "media/gpu/driver.bin"
DOWNLOAD = f"curl {URL}/{DRIVER}"
COPY = "cp driver.bin /tmp"
"""It keeps the driver only if all words of its text count."""


def make_root(texts, word="", boot="root=nfs:head1:/store/node"):
    """Return a site with the root `node`, which has these texts."""
    manuals = [f"node/usr/lib/{number}.gz" for number in range(MAX_SMALL_TREE)]
    setup = make_site(f"{boot}\n{word}", DRIVER, "node/usr/bin/true", *manuals)
    for path, text in texts.items():
        setup.store.put(f"node/{path}", text.encode())
    return setup


def sources(directory, ending=".py", count=MAX_SITE_SOURCES + 1):
    return {f"{directory}/m{number}{ending}": "pass" for number in range(count)}


async def keeps_driver(setup):
    return (await setup.all_references.search()).is_referenced(DRIVER)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("baseurl=http://10.0.0.1/media/$kind/", True),
        ("deb https://boot.example.org/pub/gpu stable main", True),
        ('wget "http://$(cat /etc/head)/media/\\\ngpu/driver.bin"', True),
        (r'{"url": "http:\/\/head1\/media"}', True),
        ("10.0.0.1:/store/media /mnt nfs ro 0 0", True),
        ("What=[fd00::1]:/export/media", True),
        ("* -ro head1(1),head2(2):/store/media/&", True),
        ("mount ${server}:/media /mnt", True),
        ('mount "$server":/media /mnt', True),
        ("scp root@head1:/srv/driver.bin .", True),
        ("root=nfs:head1:/media:ro", True),
        ("rsync -a head1::media/gpu /tmp", True),
        ("//head1/media /mnt cifs ro", True),
        ("mount ${cluster}-head:/store/media /mnt", True),
        ("mount head$number.ib:/store/media /mnt", True),
        ("mount $(hostname)-ib:/store/media /mnt", True),
        ("mount ${server%%.*}:/store/media /mnt", True),
        ("source=${1:-head1:/store/media}", True),
        ("mounts: [head1:/store/media]", True),
        ("exports=head1:/store/media,head2:/home", True),
        ("gpu -fstype=cifs ://head1/media", True),
        ("PATH=${PATH%:}:/media A=$HOME/my-bin:/media", False),
        ("base=http://head1/store\ncurl $base/media/gpu/driver.bin", True),
        ('export URL="http://$head"; curl "${URL}"/media/gpu/driver.bin', True),
        ("top=${1:-http://10.0.0.1}\npub=$top/pub\ncurl $pub/driver.bin", True),
        ("url=http://$(cat /etc/head)/\ncurl ${url}media/gpu/driver.bin", True),
        ("nfs=head1:/store\nmount $nfs/media /mnt", True),
        ("url=http://head1/store\ndir=/mnt\ncp $dir/driver.bin $url2/media", False),
        ("head1:/home /media nfs ro 0 0", False),
        ("cp /media/gpu/driver.bin *.bin", False),
        ("PATH=$PATH:/media A=/bin:/media B=${LD_LIBRARY_PATH}:/media", False),
        ("gpu:x:9:9:GPU daemon:/media:/bin/false", False),
        ("file:///media file:/media http://localhost/media", False),
    ],
)
@pytest.mark.parametrize("path", ["etc/settings", "usr/local/sbin/firstboot"])
async def test_only_the_network_locations_count(path, line, expected):
    assert await keeps_driver(make_root({path: line}, "cp a /etc/")) == expected


async def test_a_location_is_a_guess_with_its_line_and_other_heads_get_no_other_word():
    setup = make_root({"etc/rc.local": f"password=secret\n{DOWNLOAD} -u secret", "etc/shadow": "secret"})
    assert await setup.kept() == {DRIVER: f'may be meant by "{DRIVER}" in node/etc/rc.local:2'}
    table = (await setup.all_references.tell_texts("", fresh=False)).table
    assert [text.path for text in table.unpack()] == ["ks/node.ks", "node/etc/rc.local"]
    assert "secret" not in repr(table)


async def test_a_text_in_etc_has_all_its_words_once_a_path_names_it():
    setup = make_root({"etc/rc.local": f"curl {URL}/post.sh", "etc/gpu.sh": f"{COPY} {URL}/other"})
    assert not await keeps_driver(setup)
    setup.store.put("post.sh", b"sh /etc/gpu.sh")
    assert await keeps_driver(setup)


async def test_a_location_in_a_text_that_a_path_names_is_one_certain_reference():
    setup = make_root({"etc/rc.local": DOWNLOAD}, "/etc/rc.local")
    assert [use.guess for use in await setup.all_references.uses(DRIVER)] == [False]


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({}, False),
        ({"keep": ("node",)}, True),
        ({"keep": ("node/*",)}, True),
        ({"unsearched": ("node",)}, False),
        ({"keep": ("node",), "unsearched": ("rc.local",)}, False),
    ],
)
async def test_the_etc_of_a_root_that_nothing_boots(keys, expected):
    setup = make_root({"etc/rc.local": DOWNLOAD}, boot="text")
    setup.set(**keys)
    assert await keeps_driver(setup) == expected


@pytest.mark.parametrize(
    ("link", "target", "text", "expected"),
    [
        ("node/usr/bin/setup", "node/opt/site/setup", COPY, True),
        ("node/usr/bin/setup", "scripts/setup", COPY, True),
        ("node/usr/bin/setup", "node/usr/share/setup", DOWNLOAD, False),
        ("node/etc/setup", "node/usr/share/setup", DOWNLOAD, True),
        ("node/etc/setup", "node/usr/share/setup", COPY, False),
        ("node/usr/local/bin/setup", "node/usr/local/share/site/setup", COPY, True),
        ("node/usr/local/bin/setup", "node/usr/local/bin/setup.sh", COPY, True),
        ("node/usr/local/bin/setup", "node/usr/local/bin/setup2", COPY, False),
        ("node/usr/local/bin/setup", "node/usr/local/bin/setup2", DOWNLOAD, True),
        ("node/usr/local/bin/setup", "node/usr/local/share/doc/setup", DOWNLOAD, True),
        ("node/opt/site/setup", "node/opt/site/setup2", COPY, True),
        ("tools/setup", "node/usr/share/setup", COPY, True),
    ],
)
async def test_the_target_of_a_link(link, target, text, expected):
    setup = make_root({"usr/local/bin/python3.12": ""}, f"{URL}/tools/")
    setup.store.put(target, text.encode())
    setup.store.symlinks = {link: target}
    assert await keeps_driver(setup) == expected


@pytest.mark.parametrize(
    ("software", "path"),
    [
        (sources("opt/python/lib/python3.12"), "opt/python/lib/python3.12/json/tool.py"),
        (sources("usr/local/lib/perl5/5.40/Pod", ".pm"), "usr/local/lib/perl5/tool.pl"),
        (sources("opt/src/go/a", ".go", MAX_SITE_SOURCES) | sources("opt/src/go/b", ".go", 1), "opt/src/go/tool.txt"),
        (sources("opt/python/lib/python3.12") | {"opt/python/bin/python3.12": ""}, "opt/python/bin/tool.py"),
        ({}, "opt/gcc/include/tool.h"),
        ({}, "usr/local/share/doc/tool.txt"),
        ({"opt/conda/conda-meta/history": ""}, "opt/conda/bin/tool.py"),
    ],
)
async def test_installed_software_is_read_only_by_its_path(software, path):
    directory, _, name = path.rpartition("/")
    pattern = name.replace("tool", "$name")
    setup = make_root({**software, path: COPY}, f"{name} {pattern} PATH=/{directory} nfs:head1:/opt")
    setup.store.symlinks = {"node/usr/local/bin/tool": f"node/{path}"}
    assert not await keeps_driver(setup)
    for word in (f"/{path}", f"/{directory}/{pattern}", f"{URL}/node/{directory}/", f"http://head1/alias/{name}"):
        assert await keeps_driver(make_root({**software, path: COPY}, word)), word


@pytest.mark.parametrize(
    ("others", "path"),
    [
        (sources("usr/local/lib/python3.12"), "usr/local/lib/site/gpu.py"),
        (sources("usr/local/bin"), "usr/local/bin/gpu.py"),
        ({"usr/local/conda-meta/history": ""}, "usr/local/share/site/gpu.py"),
        (sources("opt/site/vendor"), "opt/site/gpu.py"),
        (sources("opt/site/lib/nodes", ".conf"), "opt/site/lib/nodes/gpu.py"),
        (sources("opt/a", count=MAX_SITE_SOURCES), "opt/site/gpu.py"),
        (sources("opt/site", count=MAX_SITE_SOURCES - 1), "opt/site/gpu.py"),
        (sources("opt/site"), "opt/site/gpu.sh"),
        ({}, "opt/site/include/gpu.py"),
        ({"opt/site/plugin.h": ""}, "opt/site/gpu.py"),
    ],
)
async def test_the_scripts_of_the_site_beside_software_are_read(others, path):
    assert await keeps_driver(make_root({**others, path: COPY}, "gpu.py $name.sh"))


@pytest.mark.parametrize(
    ("pattern", "others", "text", "expected"),
    [
        ("*/etc/site/*.py", MAX_KEPT_SYSTEM_FILES, COPY, True),
        ("n*/etc/site", 0, COPY, True),
        ("n*/etc", 0, COPY, True),
        ("node/*", 0, COPY, False),
        ("*.py", MAX_KEPT_SYSTEM_FILES - 1, COPY, True),
        ("*.py", MAX_KEPT_SYSTEM_FILES, COPY, False),
        ("*.py", MAX_KEPT_SYSTEM_FILES, DOWNLOAD, True),
    ],
)
async def test_a_text_that_keep_matches_with_a_star(pattern, others, text, expected):
    setup = make_root({**sources("etc/site", count=others), "etc/site/gpu.py": text}, boot="text")
    setup.set(keep=(pattern,))
    assert await keeps_driver(setup) == expected


async def test_the_network_locations_count_in_software_below_a_named_small_tree():
    texts = {**sources("opt/site/app"), "opt/site/app/gpu.py": DOWNLOAD}
    assert await keeps_driver(make_root(texts, f"{URL}/node/opt/site/"))
    assert await keeps_driver(make_root(texts, "cd /opt/site"))
    assert not await keeps_driver(make_root(texts, boot="text"))


@pytest.mark.parametrize("path", ["usr/lib/tool.py", "opt/app/share/doc/tool.py"])
async def test_the_end_of_a_guess_has_no_software_read(path):
    setup = make_root({path: COPY}, "$name.py", boot="text")
    setup.set(min_age=HOUR)
    assert not await keeps_driver(setup)
    setup.store.put("ks/node.ks", b"text")
    search = await setup.all_references.search()
    assert list(search.explain_needed([f"node/{path}", DRIVER])) == [f"node/{path}"]


@pytest.mark.parametrize(
    ("pattern", "text", "expected"),
    [
        ("*/opt/site", DOWNLOAD, True),
        ("node/opt/*", DOWNLOAD, True),
        ("node/opt/site/*", DOWNLOAD, True),
        ("node/opt/*", COPY, False),
    ],
)
async def test_a_small_tree_of_software_that_keep_matches_with_a_star(pattern, text, expected):
    setup = make_root({**sources("opt/site"), "opt/site/roles/gpu.py": text}, boot="text")
    setup.set(keep=(pattern,))
    assert await keeps_driver(setup) == expected


@pytest.mark.parametrize("text", [DOWNLOAD, COPY])
@pytest.mark.parametrize(
    ("line", "path"),
    [
        ("cd /opt/site; python gpu.py", "gpu.py"),
        ("/mnt/sysimage/opt/site/bin/firstboot", "bin/firstboot"),
        ("$top/site/bin/firstboot", "bin/firstboot"),
        ("cd /opt/site; bin/firstboot", "bin/firstboot"),
        ("sh /opt/site/setup.sh", "gpu.conf"),
        ("sh setup.sh", "gpu.conf"),
        ("/mnt/sysimage/opt/site/bin/start", "gpu.py"),
    ],
)
async def test_a_guess_names_a_script_in_a_large_tree_of_the_site(line, path, text):
    scripts = {"opt/site/setup.sh": ". ./gpu.conf", "opt/site/bin/start": "python gpu.py", f"opt/site/{path}": text}
    assert await keeps_driver(make_root(sources("opt/site") | scripts, line))
    assert await keeps_driver(make_root(sources("opt/site") | scripts)) == (text == DOWNLOAD)


@pytest.mark.parametrize(
    ("others", "path", "line"),
    [
        (sources("opt/site"), "opt/site/gpu.py", "python $role.py"),
        (sources("opt/site/hooks"), "opt/site/hooks/10-gpu", "run-parts /mnt/sysimage/opt/site/hooks"),
        (sources("usr/local/lib/site"), "usr/local/lib/site/gpu.py", "python gpu.py"),
        ({f"opt/site/{n}/gpu.py": "pass" for n in range(MAX_SITE_SOURCES)}, "opt/site/gpu.py", "python gpu.py"),
    ],
)
async def test_a_weaker_guess_in_software_takes_the_network_locations(others, path, line):
    assert await keeps_driver(make_root({**others, path: DOWNLOAD}, line))
    assert not await keeps_driver(make_root({**others, path: COPY}, line))


@pytest.mark.parametrize(
    ("others", "path"),
    [
        (sources("opt/python/lib/python3.12"), "opt/python/lib/python3.12/gpu.py"),
        ({f"opt/app/{n}/gpu.py": "pass" for n in range(MAX_SMALL_TREE)}, "opt/app/gpu.py"),
    ],
)
async def test_a_pattern_has_no_library_and_no_huge_tree_read_in_full(others, path):
    assert not await keeps_driver(make_root({**others, path: COPY}, "python $role.py"))
    assert await keeps_driver(make_root({**others, path: DOWNLOAD}, "python $role.py"))


@pytest.mark.parametrize("text", [DOWNLOAD, COPY])
async def test_a_source_file_names_the_next_script(text):
    scripts = {"opt/site/main.py": 'run("gpu.py")', "opt/site/gpu.py": text}
    assert await keeps_driver(make_root(sources("opt/site") | scripts, "python main.py"))
