"""A head that could never write its own record."""

from tests.support.agents.local_head import LocalHead


async def test_a_head_without_a_record_is_not_well_and_forms_no_cluster_but_may_stop(tmp_path):
    head = LocalHead(tmp_path)
    (head.directory / "ssh_key").unlink()
    async with head.running():
        report = await head.data("GET", "/head/doctor")
        assert ("own-record-missing", "failed") in {
            (found.get("cause"), found["level"]) for found in report["findings"]
        }
        assert (await head.answer("POST", "/database/migrate", status=503))["code"] == "no-record"
        assert not head.end.is_set()
        assert (await head.ctl("heads", "ok-to-stop")).returncode == 0
