"""A file stays in whatever way a script names it, and ordinary scripts keep no other files."""

import base64
import gzip
from dataclasses import dataclass, field
from datetime import timedelta
from typing import override

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.base.text.formatting import rfc3339
from agent.files.references.words.scanner import scan_field
from agent.records.record import Kind, Record
from tests.files.small_store import setup, store
from tests.support.examples import scale_examples
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles

pytestmark = pytest.mark.release

__all__ = ["setup", "store"]

BINARY = b"hsqs\0"
NAME, UMLAUT, SPACE = "img/gpu-9.4.img", "img/büro.img", "img/Rocky 9.img"
LINE = "initrd /store/img/gpu-9.4.img\n"

WAYS: list[tuple[str, str | bytes]] = [
    *((NAME, text) for text in (
        '"/store/img/gpu-"$ver".img"',
        'curl -O http://head1/store/img/gpu-"$ver".img',
        "wget '/store/img/gpu-'\"${ver}\"'.img'",
        "wget /store/img/gp''u-9.4.img",
        'wget "$base"/gpu-"$1".img',
        'wget "$base"/"$role"-9.4.img',
        'wget /store/img/gpu-"$@"',
        "wget /store/img/gpu-${ver:-${default}}.img",
        "wget /store/img/gpu-$(cat $(which version)).img",
        "wget /store/img/gpu-$((8 + 1)).4.img",
        "wget ${url:-gpu-9.4.img}",
        'x=$(curl /store/img/gpu-"$ver".img)',
        'role=gpu\nver=9.4\ntype=img\nwget "$base/$role-$ver.$type"',
        "name=gpu-9\nname+=.4.img\nwget $name",
        "cd $images && cp gpu-9.4.img /boot",
        "wget http://head1/alias/gpu-9.4.img",
        r"wget /store/img/gpu\-9\.4\.img",
        r"wget $'/store/img/gpu\x2d9.4.img'",
        r"printf '/store/img/gpu\0559.4.img'",
        "printf /store/img/gpu-%s.img $ver",
        "printf /store/img/gpu-%d.%d.img 9 4",
        "cp /store/img/gpu-?.?.img .",
        "cp /store/img/gpu-[0-9].[[:digit:]].img .",
        "cp /store/img/gpu-9.{1..6}.img .",
        "cp /store/img/{cpu,gpu-{8,9}}.4.img .",
        "cp /store/img/gpu-@(9.4|9.5).img .",
        "wget /store/img/gpu-\\\n9.4.img",
        'url: "/store/img/gpu-\\\n    9.4.img"',
        "copy gpu-^\r\n9.4.img c:",
        r"copy \\head1\store\IMG\GPU-%VER%.IMG c:",
        "copy gpu-!VER!.img c:",
        "source = /store/img/gpu-@VERSION@.img",
        "source = /store/img/gpu-__VERSION__.img",
        "source = /store/img/gpu-%{version}.img",
        'get "/store/img/gpu-#{version}.img"',
        'get("/store/img/gpu-" + version + ".img")',
        'get("/store/img/gpu-" + str(version))',
        'get(role + "-9.4.img")',
        'get("/store/img/gpu-{}.img".format(version))',
        'get("/store/img/gpu-%(version)s.img" % values)',
        'get("/store/img/gpu-" "9.4.img")',
        'get("/store/img/gpu-" .. version .. ".img")',
        "get('/store/img/gpu-' . $version . '.img');",
        "get('/store/img/gpu-'.$version.'.img');",
        "{{ '/store/img/gpu-' ~ version ~ '.img' }}",
        "/store/img/gpu-{% if new %}9.4{% endif %}.img",
        "".join(f"%{byte:02x}" for byte in b"gpu-9.4.img"),
        "http://proxy/?u=http%253A%252F%252Fh%252Fimg%252Fgpu%252D9.4.img",
        r'{"source": "http:\/\/head1\/store\/img\/gpu\u002d9.4.img"}',
        r'{"script": "cd /\nwget \"/store/img/gpu-\"$ver\".img\"\n"}',
        "<file>/store/img/gpu&#45;9&#x2e;4.img</file>",
        "<run>wget /store/img/gpu-&quot;$ver&quot;.img</run>",
        "<file><![CDATA[gpu-9.4.img]]></file>",
        "wget /store/img/gpu=2D9=\n.4.img",
        "data:;base64," + base64.b64encode(LINE.encode()).decode(),
        "content: |\n" + base64.encodebytes(b"#!/bin/sh\n" * 4 + LINE.encode()).decode(),
        "gz+b64: " + base64.b64encode(gzip.compress(LINE.encode())).decode(),
        "powershell -EncodedCommand " + base64.b64encode(LINE.encode("utf-16-le")).decode(),
        'get(f"{base}/gpu-{version}.img")',
        'concat("gpu-",\n  version, ".img")',
        "prefix /store/img/gpu- suffix",
        "wget /store/img/gpu$'-9.4'.img",
        "#!/bin/sh\n" + LINE + "\0\1\0\0\7",
        LINE.strip() + "\x1a",
        LINE + "\0" * 200,
        "quiet\0initrd=/store/img/gpu-9.4.img\0ro",
    )),
    *((NAME, LINE.encode(encoding)) for encoding in ("utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le")),
    *((UMLAUT, "initrd /store/img/büro.img".encode(encoding)) for encoding in ("latin-1", "cp850", "utf-8-sig")),
    (UMLAUT, "initrd /store/img/bu\u0308ro.img"),
    (UMLAUT, "initrd /store/img/b%FCro.img"),
    (UMLAUT, r'"/store/img/b\u00fcro.img"'),
    (UMLAUT, r"/store/img/b\303\274ro.img"),
    (UMLAUT, "<a href='/store/img/b&uuml;ro.img'>"),
    ("img/bu\u0308ro.img", 'initrd /store/img/bü"ro".img'),
    ("img/b\udcfcro.img", "initrd /store/img/büro.img"),
    ("img/計算.img", "initrd /store/img/計算.img".encode("shift_jis")),
    (SPACE, r"root=live:/store/img/Rocky\x209.img"),
    (SPACE, r"/store/img/Rocky\0409.img /mnt squashfs"),
    (SPACE, r'wget /store/img/Rocky\ "$ver".img'),
    (SPACE, 'wget "/store/img/Rocky "$ver".img"'),
    ("img/R&D.img", "<file>/store/img/R&amp;D.img</file>"),
    ("el 9/Packages/a.rpm", r"repo --baseurl=file:///store/el\x209"),
    ("el9-gpu/Packages/a.rpm", 'repo --baseurl=http://head1/store/el"$ver"-gpu/'),
]  # fmt: skip

SCRIPTS = {
    "ks/node.ks": r"""# Rocky 9 for the compute nodes (see the wiki)
text
url --url="https://dl.example.org/pub/rocky/$releasever/BaseOS/$basearch/os/"
liveimg --url=http://head1/store/img/compute-9.4.img
rootpw --iscrypted $6$Zk3x$Jq0.8hT/w1AbCdEfGhIjKlMnOpQrStUv
part / --size=20480 --fstype="xfs"
%packages
@core
kernel-*
%end
%post --log=/root/ks-post.log
for disk in /dev/sd?; do echo "found $disk" >> "$log"; done
cp "$src"/"$name" "$dest/$name.$suffix"; mv "$f" "$f".img; printf '%s\n' "$a$b" "${list[@]}"
sed -i 's/^#\(PermitRootLogin\) .*/\1 yes/' /etc/ssh/sshd_config
[ -n "$(ls -A)" ] && echo "Rocky $ver is installed" || exit $?
%end
""",
    "rocky9/menu.ipxe": "#!ipxe\nitem rocky Rocky ${version}\nkernel vmlinuz ip=${ip}\ninitrd initrd.img\nboot\n",
    "ks/grub.cfg": "menuentry 'Rocky 9' --class os {\n linux ($root)/rocky9/vmlinuz\n}\n",
    "ks/node.ign": '{"storage": {"files": [{"path": "/etc/motd", "contents": {"source": "data:,Hello%20node%0A"}}]}}',
    "ks/fetch.py": 'def install(name):\n    get("/store/img/%E8%A8%88%E7%AE%97.img", "{}".format(name))\n',
    "ks/answers.xml": "<image><name>compute</name><path>/store/img/compute-9.4.img</path></image>",
}
OTHERS = [
    "img/compute-9.3.img", "img/compute-9.4.img.old.1", "img/old-compute-9.4.img", "img/gpu.img",
    "rocky8/vmlinuz", "rocky8/initrd.img", "iso/Rocky-9.3-x86_64-dvd.iso", "rocky-8.iso", "Rocky 8.iso", "node.tar.gz",
    "notes.txt", "install.img", "0123456789abcdef0123456789abcdef", "el8/Packages/bash-5.1-1.x86_64.rpm", "localhost",
]  # fmt: skip


def encode(text: str | bytes) -> bytes:
    return text if isinstance(text, bytes) else text.encode()


async def test_a_file_stays_in_every_spelling() -> None:
    wrong = []
    for name, text in WAYS:
        files = MemoryFiles()
        files.put("ks/node.cfg", encode(text))
        for one in (name, "other/stray.iso"):
            files.put(one, BINARY)
        if (unused := await FilesSetup(files, SetReferences({"ks/node.cfg"})).unused()) != ["other/stray.iso"]:
            wrong.append((text, unused))
    assert wrong == []


async def test_ordinary_scripts_keep_no_other_files(setup: FilesSetup, store: MemoryFiles) -> None:
    for path, text in SCRIPTS.items():
        store.put(path, text.encode())
    for path in (*OTHERS, "img/compute-9.4.img", "rocky9/vmlinuz", "rocky9/initrd.img"):
        store.put(path, BINARY)
    setup.references.filenames |= SCRIPTS.keys()
    assert await setup.kept() == {}
    assert set(await setup.unused()) == {"unused", *OTHERS}


async def test_a_file_in_doubt_is_listed_with_the_text_and_keeps_its_own_files(setup, store):
    store.put("menu", b'chain "/store/ks/node-"$n".cfg" secret')
    store.put("ks/node-1.cfg", b'initrd un"used"')
    setup.references.filenames.add("menu")
    assert await setup.kept() == {
        "ks/node-1.cfg": 'may be meant by "ks/node-*.cfg" in menu:1',
        "unused": 'may be meant by "unused" in ks/node-1.cfg:1',
    }
    assert [use.through for use in await setup.all_references.uses("unused")] == [("menu", "ks/node-1.cfg")]


async def test_a_doubt_counts_for_min_age_and_brings_a_file_back_from_the_trash(setup, store):
    await setup.service.remove(force=True)
    setup.set(min_age=3600.0)
    store.put("kernel", b'initrd unu"$x"d')
    await setup.wait(7200)
    assert "unused" in store.files
    await setup.wait(7200)
    store.put("kernel", b"initrd other")
    end = rfc3339(setup.clock.now() + timedelta(hours=1))
    assert await setup.kept() == {"unused": f"a text file named it. It is kept until {end} (files.min_age)"}
    await setup.wait(3600)
    assert await setup.unused() == ["unused"]


@dataclass
class BootReferences(SetReferences):
    """Also a boot configuration."""

    body: dict[str, str] = field(default_factory=dict)

    @override
    async def list_objects(self, *, cached: bool = False) -> list[Record]:
        return [*await super().list_objects(), Record(Kind.BOOTCONFIG, "b", 1, self.body, "boot")]


async def test_a_field_of_an_object_is_searched_too() -> None:
    files = MemoryFiles()
    files.put(SPACE, BINARY)
    setup = FilesSetup(files, BootReferences(body={"cmdline": r"root=live:/store/img/Rocky\x209.img"}))
    assert (await setup.kept())[SPACE].endswith("in the field cmdline of bootconfig boot")
    assert [use.field for use in await setup.all_references.uses(SPACE)] == ["cmdline"]


async def test_base64_in_a_field_is_searched_too() -> None:
    files = MemoryFiles()
    files.put(NAME, BINARY)
    cmdline = "ignition.config.url=data:;base64," + base64.b64encode(LINE.encode()).decode()
    assert NAME in await FilesSetup(files, BootReferences(body={"cmdline": cmdline})).kept()


@pytest.mark.parametrize(
    ("text", "patterns"),
    [
        ("url=$api/image/gpu-$ver\ncurl $url/content", {"gpu-*"}),
        ("base=http://head1/api/v1/image/\ncurl $base$name/content", {"*"}),
        ("curl ${base}/image/${name}/content", {"*"}),
        ("curl $server/$api/$name/content", {"*"}),
        ("initrd ${base}gpu/content", {"*gpu"}),
        ("oscap eval $dir/$profile/content.xml", set()),
        ("cp $dir/content /srv/image/gpu", set()),
        ("ls /srv/image/$name", set()),
    ],
)
def test_the_url_of_an_image_can_be_put_together(text: str, patterns: set[str]) -> None:
    assert {key for key in scan_field(text).images if "*" in key} == patterns


@pytest.mark.parametrize("path", ["image//gpu/content", "image/./gpu/content", "image/cpu/../gpu/content"])
def test_the_url_of_an_image_counts_as_a_client_or_a_proxy_shortens_it(path: str) -> None:
    assert "gpu" in scan_field(f"curl http://head1/api/v1/{path}").images


@settings(max_examples=scale_examples(100), derandomize=True, deadline=None)
@given(st.lists(st.sampled_from([*"a1/.*\\%&#;=\"'${}(<U\n\udcfc\ud800 ", "image/", "FFFFFFFF"])).map("".join))
async def test_any_text_can_be_read_and_stored(text: str) -> None:
    files = MemoryFiles()
    files.put("a/text", text.encode(errors="surrogatepass"))
    for name in ("a/a.1", "\udcfc", "other.iso"):
        files.put(name, BINARY)
    setup = FilesSetup(files, SetReferences({"a/text"}))
    assert "other.iso" in await setup.unused()
    assert msgspec.json.encode(setup.text_state.content)
