"""Faults of DNS, on a single head. test_cluster.py has the names of other heads."""

import asyncio

import pytest

from tests.faults.checks import is_named, is_well, raises_no_alarm, rest_works
from tests.faults.heads import SERVICE, Site

pytestmark = [pytest.mark.bus, pytest.mark.release]


async def test_a_health_check_needs_dns(site: Site) -> None:
    server = await site.stack.enter_async_context(await asyncio.start_server(lambda _, to: to.close(), "127.0.0.1"))
    target = f"127-0-0-1.test:{server.sockets[0].getsockname()[1]}"
    head = await site.start(
        f"[check {SERVICE}]\ntcp = {target}\ninterval = 5s\nfailures = 2\nstart_period = 1s\nrestart = yes\n"
    )
    works = [head.writes_records, head.lists_files, head.gives_metrics]

    site.set_dns("0.5")
    await raises_no_alarm(head, works)
    for condition in ("gone", "hung"):
        site.set_dns(condition)
        await is_named(head, "cannot resolve 127-0-0-1.test", "fix DNS.*getent hosts")
        await rest_works(head, works)
        site.set_dns("")
        await is_well(head)
    assert {"RestartUnit", "TryRestartUnit"}.isdisjoint(head.systemd.calls)
