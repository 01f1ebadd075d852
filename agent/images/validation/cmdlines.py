"""The words of a boot configuration's cmdline that a node gets. Pure."""

from typing import NamedTuple

OWN_INITRD = "initrd=initramfs"
"""With UEFI, the kernel loads each file that such a word names, and stops if iPXE lacks one. A set has only this."""


class CmdlineWords(NamedTuple):
    """The words in the boot script, and those that name another initrd."""

    kept: list[str]
    left_out: list[str]


def split_cmdline(cmdline: str) -> CmdlineWords:
    """Split a cmdline as iPXE does. What is in the kernel's double quotes, and what follows `--`, is kept."""
    words = CmdlineWords([], [])
    is_quoted = is_for_init = False
    for word in filter(None, cmdline.split(" ")):
        is_for_init |= word == "--" and not is_quoted
        was_quoted = is_quoted
        is_quoted ^= word.count('"') % 2 == 1
        is_foreign = word.startswith("initrd=") and word != OWN_INITRD and not (is_for_init or was_quoted or is_quoted)
        (words.left_out if is_foreign else words.kept).append(word)
    return words
