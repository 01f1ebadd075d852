"""Returns free memory to the kernel."""

import ctypes


def trim_heap() -> None:
    """Call malloc_trim(3). Without it, most of the memory that glibc has got back stays resident. Blocks."""
    if malloc_trim := getattr(ctypes.CDLL(None), "malloc_trim", None):  # Only glibc has it.
        malloc_trim(ctypes.c_size_t(0))
