"""`detect_kind` on real images, made by the tools that make them on a head."""

import os
import struct
import subprocess
from pathlib import Path

import pytest

from agent.files.file_kinds import detect_kind

pytestmark = [pytest.mark.root, pytest.mark.fetched("kernel/vmlinuz"), pytest.mark.release]

KERNEL = Path(__file__).parents[2] / "build/kernel/vmlinuz"
"""A distribution's kernel, which `make setup` fetches."""
EFI = "/usr/lib/systemd/boot/efi"
COMPRESSORS = {
    "gz": "gzip",
    "xz": "xz",
    "zst": "zstd -q",
    "bz2": "bzip2",
    "lzma": "lzma",
    "lzo": "lzop",
    "lz4": "lz4 -q",
    "legacy.lz4": "lz4 -q -l",  # the format that the kernel's build uses
}

KERNEL_COMPRESSORS = {b"\x02\x21\x4c\x18": "lz4", b"\xfd7zXZ": "xz", b"\x28\xb5\x2f\xfd": "zstd", b"\x1f\x8b": "gzip"}
"""The programs that unpack a kernel, by how the packed one begins."""


def _shell(script: str, cwd: Path) -> None:
    subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=cwd, check=True, capture_output=True)


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory of images."""
    place = tmp_path_factory.mktemp("images")
    store = place / "store"
    store.mkdir()
    for folder in ("etc", "bin"):
        (place / "tree" / folder).mkdir(parents=True)
        (place / "tree" / folder / "file").write_bytes(b"content\n" * 100)
    for script in (
        "mksquashfs tree store/a.squashfs -quiet -no-progress",
        "mksquashfs tree store/zstd.squashfs -comp zstd -quiet -no-progress",
        "genisoimage -quiet -R -J -o store/a.iso tree",
        "cd tree && find . | cpio --quiet -o -H newc > ../store/newc.cpio",
        "cd tree && find . | cpio --quiet -o -H crc > ../store/crc.cpio",
        "cd tree && find . | cpio --quiet -o -H odc > ../store/odc.cpio",
        "cd tree && find . | cpio --quiet -o -H bin > ../store/bin.cpio",
        "git init -q tree && cd tree && git add . && "
        "git -c user.name=x -c user.email=x@y commit -qm x && git rev-list --objects --all | "
        "cut -d' ' -f1 | git pack-objects -q ../store/objects && rm -r .git",
        "cd store && mv objects-*.pack objects.pack && mv objects-*.idx objects.idx && rm -f objects-*",
        *(f"{tool} < store/newc.cpio > store/initramfs.{end}" for end, tool in COMPRESSORS.items()),
        # pzstd begins each file with a skippable frame.
        r"cd store && (printf 'P*M\30\4\0\0\0size'; cat initramfs.zst) > skippable.zst",
        "cd store && cat newc.cpio initramfs.zst > microcode.cpio",
        "tar -cf store/gnu.tar tree",
        "tar -cf store/posix.tar --format=posix tree",
        "qemu-img create -q -f qcow2 store/a.qcow2 20M",
        "truncate -s 20M store/mbr.img store/gpt.img store/ext4.img",
        "parted -s store/mbr.img mklabel msdos mkpart primary 1MiB 10MiB",
        "parted -s store/gpt.img mklabel gpt mkpart root 1MiB 10MiB",
        "/sbin/mkfs.ext4 -q store/ext4.img",
        "truncate -s 300M store/xfs.img && /sbin/mkfs.xfs -q store/xfs.img",
        # An ISO image with a partition table, as installers have it to boot from a USB stick.
        "cp store/a.iso store/hybrid.iso && head -c 512 store/mbr.img | "
        "dd of=store/hybrid.iso conv=notrunc status=none",
        f"objcopy --add-section .linux={KERNEL} --change-section-vma .linux=0x2000000 "
        "--add-section .initrd=store/initramfs.zst --change-section-vma .initrd=0x6000000 "
        f"{EFI}/linuxx64.efi.stub store/unified.efi",
        f"cp {EFI}/systemd-bootx64.efi store/program.efi",
    ):
        _shell(script, place)
    (store / "vmlinuz").write_bytes(KERNEL.read_bytes())
    (store / "vmlinux").write_bytes(_unpacked(KERNEL.read_bytes()))
    (store / "program").write_bytes(Path("/bin/true").read_bytes())
    (store / "empty").touch()
    return store


def _unpacked(bzimage: bytes) -> bytes:
    """The beginning of the ELF kernel that is packed in a bzImage (Linux: Documentation/arch/x86/boot.rst)."""
    offset, length = struct.unpack_from("<II", bzimage, 0x248)
    payload = bzimage[(bzimage[0x1F1] + 1) * 512 + offset :][:length]
    program = next(program for magic, program in KERNEL_COMPRESSORS.items() if payload.startswith(magic))
    # It complains about the kernel's size, which follows the compressed data.
    return subprocess.run([program, "-dc"], input=payload, capture_output=True, check=False).stdout[:4096]


def _kind(path: Path) -> str:
    with path.open("rb") as file:
        return detect_kind(lambda offset, length: os.pread(file.fileno(), length, offset))


def test_every_image_has_its_kind(images: Path) -> None:
    assert {path.name: _kind(path) for path in images.iterdir()} == {
        "a.squashfs": "squashfs",
        "zstd.squashfs": "squashfs",
        "a.iso": "ISO 9660",
        "hybrid.iso": "ISO 9660",
        "newc.cpio": "cpio",
        "crc.cpio": "cpio",
        "odc.cpio": "cpio",
        "bin.cpio": "cpio",
        "microcode.cpio": "cpio",
        "initramfs.gz": "gzip",
        "initramfs.xz": "xz",
        "initramfs.zst": "zstd",
        "skippable.zst": "zstd",
        "initramfs.bz2": "bzip2",
        "initramfs.lzma": "lzma",
        "initramfs.lzo": "lzop",
        "initramfs.lz4": "lz4",
        "initramfs.legacy.lz4": "lz4",
        "gnu.tar": "tar",
        "posix.tar": "tar",
        "objects.pack": "git pack",
        "objects.idx": "other",
        "a.qcow2": "qcow2",
        "mbr.img": "disk image",
        "gpt.img": "disk image",
        "ext4.img": "disk image",
        "xfs.img": "disk image",
        "vmlinuz": "kernel",
        "vmlinux": "kernel",
        "unified.efi": "kernel",
        "program.efi": "other",
        "program": "other",
        "empty": "other",
    }
