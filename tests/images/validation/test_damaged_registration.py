"""An object may name a damaged upload only with its true checksum, and only if another head can repair it.

An intact upload may have no other checksum either.
"""

from types import SimpleNamespace

import pytest

from agent.base.checksums import Checksum
from agent.base.errors import Conflict, InvalidValue
from agent.files.upload_names import NONCE_BYTES, upload_name
from agent.images.objects.schemas import IMAGES
from agent.images.validation.registrations import RegistrationChecker

UPLOADED = Checksum("sha256", "a" * 64)
ON_DISK = Checksum("sha256", "b" * 64)
NAME = upload_name("compute", "content", "00" * NONCE_BYTES, UPLOADED)


class OneUpload:
    """`OwnCopies` with one upload that no object names. `on_disk` is its checksum, or None if this head lacks it."""

    def __init__(self, on_disk: Checksum | None) -> None:
        reading = SimpleNamespace(stamp=1, checksums={"sha256": on_disk}) if on_disk else None
        self._copy = SimpleNamespace(stamp=1, reading=reading)

    async def recorded_checksums(self, _filename: str) -> frozenset[Checksum]:
        return frozenset()

    async def inspect(self, _filenames: list[str]) -> dict[str, object]:
        return {NAME: self._copy}

    async def read(self, _filename: str) -> object:
        return self._copy


async def register(checksum: Checksum, *, has_other_heads: bool, on_disk: Checksum | None = ON_DISK) -> list[str]:
    checker = RegistrationChecker(OneUpload(on_disk), lambda: has_other_heads)
    return await checker.check(IMAGES, None, {"content": {"filename": NAME, "chksum": str(checksum)}})


@pytest.mark.parametrize(("checksum", "has_other_heads"), [(UPLOADED, False), (ON_DISK, False), (ON_DISK, True)])
async def test_it_is_refused_if_no_repair_can_follow(checksum: Checksum, *, has_other_heads: bool) -> None:
    with pytest.raises(Conflict) as refused:
        await register(checksum, has_other_heads=has_other_heads)
    assert refused.value.code == "damaged"


async def test_its_true_checksum_gets_a_warning_in_a_cluster() -> None:
    (warning,) = await register(UPLOADED, has_other_heads=True)
    assert "Repair it from another head" in warning


@pytest.mark.parametrize(
    ("checksum", "on_disk"),
    [(ON_DISK, None), (Checksum("sha256", "a" * 63 + "b"), UPLOADED)],
    ids=["contradicts the name", "contradicts only the copy"],
)
async def test_a_wrong_checksum_of_an_undamaged_upload_is_invalid(checksum: Checksum, on_disk: Checksum | None) -> None:
    with pytest.raises(InvalidValue) as refused:
        await register(checksum, has_other_heads=True, on_disk=on_disk)
    assert [error.field for error in refused.value.field_errors] == ["content.chksum"]
