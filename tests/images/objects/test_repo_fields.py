"""`disable` and `rhel_entitlement` of a repository, in the forms of the vendor's API."""

import pytest

from agent.base.errors import InvalidValue
from agent.doctor.support_data import redact_secrets
from agent.images.objects.record_collections import object_records
from agent.records.record import Kind
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.memory_store import MemoryStore
from tests.support.logs import log_lines

KEY = "k3y.of-the-site"
NEW_FORMS = [{"disable": [False, True]}, {"disable": []}, {"rhel_entitlement": KEY}]


async def test_both_forms_are_stored_as_given():
    repos = object_records(MemoryStore())[Kind.REPO]
    await repos.create({"name": "r"})
    for fields in (*NEW_FORMS, {"disable": True, "rhel_entitlement": True}):
        assert fields.items() <= (await repos.patch("r", fields)).body.items()
    with pytest.raises(InvalidValue) as refusal:
        await repos.patch("r", {"rhel_entitlement": [KEY], "disable": [KEY]})
    assert KEY not in refusal.value.reason


@pytest.mark.parametrize("line", ['{"rhel_entitlement": "%s"}', "rhel_entitlement=%s"])
def test_a_report_masks_the_key(line):
    assert KEY not in redact_secrets(line % KEY)


@pytest.fixture
def log():
    with log_lines() as lines:
        yield lines


async def test_only_the_repository_shows_its_key(tmp_path, log):
    async with LocalHead(tmp_path).running() as head:
        repo = {"name": "r", "rhel_entitlement": KEY, "urls": ["http://a", "http://b"], "iso": {"filename": "lost.iso"}}
        await head.answer("POST", "/repos", {**repo, "disable": [True, False]})
        assert KEY in str(await head.answer("GET", "/repo/r"))
        assert (await head.ctl("repos")).stdout.splitlines()[-1].split()[:2] == ["r", "yes"]
        told = [await head.answer("POST", "/repos", repo, status=409)]
        told += [(await head.answer("PATCH", "/repo/r", {"rhel_entitlement": f"{KEY}.2"})).get("meta")]
        for path in ("head/doctor", "head/files/references", "head/files/missing", "database/check", "database/clean"):
            told.append(await head.answer("GET", f"/{path}"))
        told += [await head.answer("DELETE", "/repo/r"), await head.answer("GET", "/database/clean"), log]
        assert KEY not in str(told)
