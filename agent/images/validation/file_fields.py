"""The fields of an object that name a file, and the file names that they accept. Pure."""

FILE_FIELDS = ("content", "kernel", "initramfs", "iso")
MAX_FILENAME_BYTES = 4095


def check_filename(filename: str) -> None:
    """Raise ValueError unless the name is a normalized path below the store's root."""
    if "\0" in filename or len(filename.encode()) > MAX_FILENAME_BYTES:
        raise ValueError(f"filename must be a path of at most {MAX_FILENAME_BYTES} bytes without NUL")
    for part in filename.split("/"):
        if not part:
            raise ValueError("filename must be relative to the store, without empty parts: a name, or folder/name")
        if part.startswith("."):
            raise ValueError("filename must have no part that begins with a dot: such names are reserved")
        if len(part.encode()) > 255:
            raise ValueError("filename must have no part longer than 255 bytes")
