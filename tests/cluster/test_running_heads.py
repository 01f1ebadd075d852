"""The evidence that a head's etcd does not run."""

import socket

from agent.cluster.running_heads import is_refused


async def test_only_a_port_without_a_listener_counts_as_stopped() -> None:
    with socket.socket() as etcd:
        etcd.bind(("127.0.0.1", 0))
        urls = [f"https://{host}:{etcd.getsockname()[1]}" for host in ("127.0.0.1", "localhost")]
        assert [await is_refused(url) for url in urls] == [True, True]
        etcd.listen()  # Like a paused etcd, it never accepts.
        assert [await is_refused(url) for url in urls] == [False, False]
    assert not await is_refused(None)
