"""The files of a plan that another removal has taken meanwhile."""

from agent.files.unused.guessed_files import MAX_KEPT_LISTED
from agent.files.wire import KeptFile
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FilesSetup

__all__ = ["setup", "store"]


async def test_gone_files_are_counted_and_hide_no_file_that_stays(setup: FilesSetup) -> None:
    plan = dict.fromkeys(["kernel", *(f"gone{number}" for number in range(MAX_KEPT_LISTED))], "then")
    meta = (await setup.service.remove(plan.keys(), modified=plan)).meta
    assert [file.filename for file in meta["kept"] if not file.gone] == ["kernel"]
    assert (meta["kept_total"], meta["gone_total"]) == (len(plan), MAX_KEPT_LISTED)


async def test_a_mistyped_name_is_not_gone(setup: FilesSetup) -> None:
    assert "gone_total" not in (await setup.service.remove(["nosuch"])).meta


async def test_a_file_in_an_unreadable_directory_is_not_gone(setup: FilesSetup) -> None:
    search = await setup.service.find_unused()
    search.skipped.append(KeptFile("closed", "cannot be read"))
    assert search.select_absent({"closed/a/b", "closed2/a", "unused"}) == {"closed2/a"}
