"""A client with a long-lived token does not stop working without notice."""

import time
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from agent.base.text.formatting import rfc3339
from agent.ctl.display.formats import format_age
from agent.tokens.expiry import ExpiryWatch
from agent.web.request.token_claims import RejectedToken, advise_new_token, read_claims
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.clock import StillClock
from tests.tokens.test_refusal_advice import list_images

NOW = datetime(2030, 1, 1, tzinfo=UTC)
DAY = 86400


def make_claims(days, days_left, **fields):
    end = NOW.timestamp() + days_left * DAY
    payload = {"iss": "", "aud": "", "sub": "grafana", "perms": ["HeadsRead"], "jti": "t", "exp": end}
    return read_claims(payload | {"iat": end - days * DAY} | fields, "")


@pytest.mark.parametrize(
    ("claims", "idle_minutes", "revoked", "warns"),
    [
        (make_claims(31, 14), 60, (), True),
        (make_claims(365, 14.01), 30, (), True),
        (make_claims(365, 14.01), 0, (), False),
        (make_claims(30, 1), 0, (), False),
        (make_claims(365, 1), 61, (), False),
        (make_claims(365, 1), 0, ("t",), False),
        (make_claims(365, 1, iat=None), 0, (), False),
        (make_claims(365, 1, iat="today"), 0, (), False),
    ],
)
def test_only_a_long_lived_token_in_use_is_reported(claims, idle_minutes, revoked, warns):
    members = SimpleNamespace(cluster="ours", revoked=revoked)
    watch = ExpiryWatch(lambda *_: claims)
    watch.verify("", members, NOW)
    assert len(watch.check(members, NOW + timedelta(minutes=idle_minutes))) == warns


def test_a_token_that_has_ended_with_the_clusters_id_is_not_reported():
    watch = ExpiryWatch(lambda *_: make_claims(365, 1))
    watch.verify("", SimpleNamespace(cluster="former", revoked=()), NOW)
    assert watch.check(SimpleNamespace(cluster="new", revoked=()), NOW) == []


def test_a_refusal_recommends_the_old_lifespan():
    reason = advise_new_token(RejectedToken(make_claims(365, -1), "expired"), "HeadsRead").reason
    assert reason.endswith("token --lifespan 365d --permissions HeadsRead --subject grafana")


@pytest.mark.parametrize(("seconds", "shown"), [(365 * DAY, "365 days"), (100 * DAY, "100 days"), (14400, "4 hours")])
def test_a_new_token_is_listed_with_its_lifespan(seconds, shown):
    assert format_age(rfc3339(NOW + timedelta(seconds=seconds - 5)), NOW.timestamp()) == f"in {shown}"


@pytest.mark.uid0
async def test_the_advice_ends_the_warning(tmp_path):
    clock = StillClock()
    clock.set_back(clock.now().timestamp() - time.time())
    async with LocalHead(tmp_path, clock=clock).running() as head:

        async def find():
            findings = (await head.data("GET", "/head/doctor"))["findings"]
            return [finding for finding in findings if finding["cause"] == "token-expiring"]

        old = (await head.ctl("token", "--lifespan", "31d", "--permissions", "ImagesRead")).stdout.strip()
        clock.move(20 * DAY)
        assert await list_images(head, old) == (200, None)
        (finding,) = await find()
        make, revoke = (step["command"][1:] for step in finding["steps"] if step["command"])
        assert await list_images(head, (await head.ctl(*make)).stdout.strip()) == (200, None)
        await head.ctl(*revoke)
        clock.move(60)
        assert await find() == []
