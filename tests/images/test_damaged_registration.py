"""An object may name a damaged upload only with its true checksum, and only if another head can repair it."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from agent.base.checksums import Checksum
from agent.base.errors import Conflict
from agent.copies.upload_names import NONCE_BYTES, upload_name
from agent.images.objects.schemas import IMAGES
from agent.images.validation.registrations import RegistrationChecker

UPLOADED = Checksum("sha256", "a" * 64)
ON_DISK = Checksum("sha256", "b" * 64)
NAME = upload_name("compute", "content", "00" * NONCE_BYTES, UPLOADED)
COPY = SimpleNamespace(stamp=1, reading=SimpleNamespace(stamp=1, checksums={"sha256": ON_DISK}))


class DamagedCopies:
    """`OwnCopies` with one upload that no object names, and whose content has changed."""

    async def recorded_checksums(self, _filename: str) -> frozenset[Checksum]:
        return frozenset()

    async def inspect(self, _filenames: list[str]) -> dict[str, object]:
        return {NAME: COPY}

    async def read(self, _filename: str) -> object:
        return COPY


async def register(checksum: Checksum, *, has_other_heads: bool) -> list[str]:
    checker = RegistrationChecker(DamagedCopies(), lambda: has_other_heads)
    return await checker.check(IMAGES, None, {"content": {"filename": NAME, "chksum": str(checksum)}})


@pytest.mark.parametrize(("checksum", "has_other_heads"), [(UPLOADED, False), (ON_DISK, False), (ON_DISK, True)])
async def test_it_is_refused_if_no_repair_can_follow(checksum: Checksum, *, has_other_heads: bool) -> None:
    with pytest.raises(Conflict) as refused:
        await register(checksum, has_other_heads=has_other_heads)
    assert refused.value.code == "damaged"


async def test_its_true_checksum_gets_a_warning_in_a_cluster() -> None:
    (warning,) = await register(UPLOADED, has_other_heads=True)
    assert "Repair it from another head" in warning
