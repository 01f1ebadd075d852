"""The stores that the search is measured on. Each function adds one to a site, at `scale` times its usual size."""

import base64
import json
import math
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from string import ascii_lowercase

from tests.bench.search.site import BINARY, URL, Site

_KICKSTART = """\
text
lang en_US.UTF-8
liveimg --url={url}/{image}
part /boot --size=1024 --fstype=xfs
%post --log=/root/post.log
for card in $cards; do echo MTU=9000 >> /etc/sysconfig/network-scripts/ifcfg-$card; done
systemctl enable slurmd munge chronyd
%end
"""
_minified = partial(json.dumps, separators=(",", ":"))


def add_common_files(site: Site) -> None:
    """Add what each store has: images in use, one that only a kickstart file names, and an unused one."""
    for number in range(20):
        site.add_object("/images", content={"filename": site.write(f"images/compute-{number}.squashfs")})
    site.write("images/retired.squashfs", is_unused=True)
    site.write("site.ks", _KICKSTART.format(url=URL, image=site.write("images/live.squashfs")))
    site.add_bootconfig(f"inst.ks={URL}/site.ks")


def _rpm(site: Site, scale: float) -> None:
    layouts = {"rocky/9/BaseOS": "Packages/{letter}/", "alma/9/AppStream": "Packages/", "cuda/9/x86_64": ""}
    for name, layout in layouts.items():
        _write_mirror(site, f"repos/{name}", layout, 5000 * scale)
        site.add_repo(f"repos/{name}".replace("9", "$releasever"))


def _unused(site: Site, scale: float) -> None:
    _write_mirror(site, "attic/centos7", "Packages/{letter}/", 4000 * scale, is_unused=True)


def _write_mirror(site: Site, top: str, layout: str, count: float, *, is_unused: bool = False) -> None:
    index = '<repomd><location href="repodata/primary.xml.gz"/></repomd>\n'
    site.write(f"{top}/repodata/repomd.xml", index, is_unused=is_unused)
    for number in _numbers(count):
        letter = ascii_lowercase[number % 26]
        name = f"{letter}tool{number}-2.{number % 9}-1.el9.x86_64.rpm"
        site.write(f"{top}/{layout.format(letter=letter)}{name}", is_unused=is_unused)


def _conda(site: Site, scale: float, *, url: str) -> None:
    index = {}
    for number in _numbers(3000 * scale):
        build = f"py311h{site.random.randbytes(4).hex()}_0"
        name = f"lib{number // 8}-1.{number % 8}.0-{build}.conda"
        site.write(f"conda/linux-64/{name}")
        index[name] = {
            "build": build,
            "build_number": 0,
            "depends": ["libgcc-ng >=12", "python_abi 3.11.* *_cp311", f"lib{number // 80} >=1.2,<2.0a0"],
            "license": "BSD-3-Clause",
            "md5": site.random.randbytes(16).hex(),
            "name": f"lib{number // 8}",
            "sha256": site.random.randbytes(32).hex(),
            "size": number * 997,
            "subdir": "linux-64",
            "timestamp": 1700000000000 + number,
            "version": f"1.{number % 8}.0",
        }
    site.write("conda/linux-64/repodata.json", _minified({"packages.conda": index}))
    site.add_repo(url)


def _spack(site: Site, scale: float, *, url: str) -> None:
    """Each package has an archive, and a line of JSON with its 30 dependencies. The index has all packages."""
    top = "spack/build_cache"
    packages = [
        {"name": f"lib{number}", "hash": base64.b32encode(site.random.randbytes(20)).decode().lower()}
        for number in _numbers(400 * scale)
    ]
    specs = [
        {
            **package,
            "version": f"1.{number % 9}",
            "arch": {"platform": "linux", "platform_os": "rocky9", "target": "zen3"},
            "namespace": "builtin",
            "compiler": {"name": "gcc", "version": "12.2.0"},
            "parameters": {"build_system": "cmake", "shared": True, "cflags": [], "ldflags": []},
            "dependencies": [{**other, "type": ["build", "link"]} for other in site.random.choices(packages, k=4)],
        }
        for number, package in enumerate(packages)
    ]
    for spec in specs:
        release = f"{spec['name']}-{spec['version']}"
        name = f"linux-rocky9-zen3-gcc-12.2.0-{release}-{spec['hash']}"
        site.write(f"{top}/{name}.spec.json", _minified({"spec": {"nodes": [spec, *site.random.choices(specs, k=30)]}}))
        site.write(f"{top}/linux-rocky9-zen3/gcc-12.2.0/{release}/{name}.spack")
    installs = {spec["hash"]: {"spec": spec} for spec in specs}
    site.write(f"{top}/index.json", _minified({"database": {"installs": installs}}))
    site.add_repo(url)


def _root(site: Site, scale: float) -> None:
    for number in _numbers(scale):
        _copy_real_root(site, f"chroots/role{number}", scale)
        site.add_bootconfig(f"root=nfs:head1:/chroots/role{number}")


def _links(site: Site, scale: float) -> None:
    _copy_real_root(site, "chroots/compute", scale)
    for number in _numbers(100 * scale):
        site.link(f"nfsroot/n{number:04}", "../chroots/compute")
    site.add_bootconfig("root=nfs:head1:/nfsroot/${hostname}")


def add_software_roots(site: Site, scale: float, software: Path) -> None:
    """Add booted roots with a copy of `software` each, and unused files with names that its sources mention."""
    _root(site, scale)
    for number in _numbers(scale):
        # Always whole: a sample lacks the files by which the agent recognizes software, such as bin/python3.13.
        _copy_tree(site, software, f"chroots/role{number}/opt", scale=1)
        driver = site.write(f"media/driver{number}.run")
        site.write(f"chroots/role{number}/usr/local/sbin/firstboot", f"wget {URL}/{driver}\n")
    for name in ("archive/2019.tar", "backup/head.tar", "chroots/retired/rootfs.img", "media/old.iso"):
        site.write(name, is_unused=True)
    site.write("stray.qcow2", b"QFI\xfb\0\0\0\3".ljust(512, b"\0"), is_unused=True)  # A search looks for its overlays.


def _copy_real_root(site: Site, top: str, scale: float) -> None:
    assert (site.real_root / "usr").is_dir(), f"{site.real_root} is not a root file system"
    _copy_tree(site, site.real_root, top, scale)


def _copy_tree(site: Site, source: Path, top: str, scale: float) -> None:
    """Copy the links and the regular files. Below a scale of 1, copy only that share of them."""
    paths = sorted(Path(parent, name) for parent, below, files in os.walk(source) for name in below + files)
    for path in paths[:: math.ceil(1 / scale)]:
        name = f"{top}/{path.relative_to(source)}"
        if path.is_symlink():
            site.link(name, path.readlink())
        elif path.is_file():
            with path.open("rb") as file:
                start = file.read(512)
                # A stub for each binary lets ten copies fit into a tmpfs.
                site.write(name, BINARY if b"\0" in start else start + file.read())


def _nodes(site: Site, scale: float) -> None:
    """Each node has a menu and a kickstart file. As many former nodes have left a menu behind."""
    kickstart = _KICKSTART.format(url=URL, image=site.write("images/nodes.squashfs"))
    numbers = _numbers(500 * scale)
    serials = site.random.sample(range(2**24), 2 * len(numbers))
    addresses = (b"\x3c\xec\xef" + serial.to_bytes(3) for serial in serials)
    for number in numbers:
        mac = next(addresses)
        network = f"network --hostname=n{number:05} --device={mac.hex(':')} --ip=10.1.{number >> 8}.{number & 255}\n"
        name = site.write(f"ks/n{number:05}.ks", network + kickstart)
        site.write(f"pxelinux.cfg/01-{mac.hex('-')}", f"label install\n append inst.ks={URL}/{name}\n")
        site.write(f"attic/01-{next(addresses).hex('-')}", "default local\n", is_unused=True)
    site.add_bootconfig(f"url={URL}/pxelinux.cfg/")


def _objects(site: Site, scale: float) -> None:
    for number in _numbers(250 * scale):
        site.write(f"el9/repo{number}/tool.rpm")
        site.add_repo(f"el$releasever/repo{number}")
        site.write(f"nodes/aa-bb/root{number}.img")
        site.add_bootconfig(f"root={URL}/nodes/${{mac}}/root{number}.img")


def _attic(site: Site, scale: float, *, files: int) -> None:
    """The files are empty, so that they fit into a tmpfs."""
    for number in _numbers(files * scale):
        site.write(f"attic/snapshot{number // 2000}/Packages/tool{number}-2.1-14.el7.x86_64.rpm", b"", is_unused=True)


def _namesakes(site: Site, scale: float) -> None:
    """The web server has an alias, so the menu of each node may mean the `ks.cfg` of any."""
    for number in _numbers(200 * scale):
        site.write(f"pxelinux.cfg/0A01{number:04X}", f"label install\n append inst.ks={URL}/ks/n{number:04}/ks.cfg\n")
        site.write(f"kickstarts/n{number:04}/ks.cfg", f"network --hostname=n{number:04}\n")
    site.add_bootconfig(f"url={URL}/pxelinux.cfg/")


def _snapshots(site: Site, scale: float) -> None:
    for number in _numbers(1000 * scale):
        package = site.write(f"pool/tool{number}.rpm")
        for week in range(12):
            site.link(f"snapshots/week{week}/tool{number}.rpm", f"../../{package}")
    site.add_bootconfig(f"inst.repo={URL}/snapshots/week0")


def _numbers(count: float) -> range:
    return range(math.ceil(count))


STORES: dict[str, Callable[[Site, float], None]] = {
    "rpm": _rpm,
    "unused": _unused,
    "conda": partial(_conda, url="conda"),
    "conda-index": partial(_conda, url="conda/linux-64"),
    "spack": partial(_spack, url="spack"),
    "spack-index": partial(_spack, url="spack/build_cache"),
    "root": _root,
    "links": _links,
    "nodes": _nodes,
    "objects": _objects,
}
REQUEST_STORES: dict[str, Callable[[Site, float], None]] = {
    "list-unused": partial(_attic, files=60_000),
    "references": _namesakes,
    "status": _snapshots,
    "empty-trash": partial(_attic, files=8000),
}
"""The stores on which the work after a search is measured, by the name of their request."""
