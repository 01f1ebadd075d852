"""Pages of other sites cannot change anything through a browser, for example over a socket forwarded with ssh -L."""

from pathlib import Path

import pytest

from agent.base.api.endpoint import Endpoint
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from tests.support.web.http import client, served


async def _done(call: RequestContext) -> Result:
    return Result("done")


ROWS = [Route(Endpoint(method, "/x"), RouteAccess.LOCAL, handler=_done) for method in ("GET", "POST", "DELETE")]


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 200),
        ({"Sec-Fetch-Site": "none"}, 200),
        ({"Sec-Fetch-Site": "same-origin", "Origin": "http://localhost:8080"}, 200),
        ({"Sec-Fetch-Site": "same-site", "Origin": "http://localhost:3000"}, 403),
        ({"Sec-Fetch-Site": "cross-site", "Origin": "https://evil.example"}, 403),
        ({"Sec-Fetch-Site": "cross-site", "Origin": "null"}, 403),
        ({"Origin": "http://evil.example:8080", "Host": "evil.example:8080"}, 403),  # DNS rebinding
    ],
)
async def test_pages_of_other_sites_cannot_change_anything(
    tmp_path: Path, headers: dict[str, str], status: int
) -> None:
    async with served(tmp_path / "socket", ROWS), client(tmp_path / "socket") as http:
        for method in ("POST", "DELETE"):
            async with http.request(method, "/api/v1/x", headers=headers) as answer:
                assert answer.status == status
                assert (await answer.json()).get("code") == ("cross-site" if status == 403 else None)
        async with http.get("/x", headers=headers) as answer:
            assert answer.status == 200
