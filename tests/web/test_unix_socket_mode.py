"""The mode of the Unix socket that the agent makes itself."""

import stat
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from agent.base.errors import Unavailable
from agent.config import ApiConfig, Config
from agent.web.server import open_sockets
from tests.support.web.http import unix_listener


def bind(path):
    (sock,) = open_sockets(Config(api=ApiConfig(listen=(), socket=path)))
    sock.close()


def test_only_its_owner_and_group_may_connect(tmp_path):
    bind(tmp_path / "sock")

    assert stat.S_IMODE((tmp_path / "sock").stat().st_mode) == 0o660


def test_a_directory_that_another_thread_makes_meanwhile_can_be_entered(tmp_path):
    """The trash is made while the agent starts. Without its x bit, no file could ever be removed."""
    directory, ended = tmp_path / ".trash", threading.Event()

    def make_directories():
        modes = set()
        while not modes or not ended.is_set():
            directory.mkdir(0o700)
            modes.add(stat.S_IMODE(directory.stat().st_mode))
            directory.rmdir()
        return modes

    with ThreadPoolExecutor(1) as pool:
        modes = pool.submit(make_directories)
        try:
            for _ in range(300):
                bind(tmp_path / "sock")
        finally:
            ended.set()

    assert modes.result() == {0o700}


def test_the_socket_of_a_running_agent_is_not_replaced(tmp_path):
    with unix_listener(tmp_path / "sock"), pytest.raises(Unavailable, match="another process listens"):
        bind(tmp_path / "sock")
    bind(tmp_path / "sock")
