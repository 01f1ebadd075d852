"""The demo on booted heads: containers with systemd, the installed agent and a few services."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from uuid import uuid4

from tests.demo import images, services
from tests.demo.demo_site import DemoHead, Site
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads import Head, Heads
from tests.support.heads.head import SOCKET


class BootedHead(DemoHead):
    """Commands run as root in the container."""

    home = "/root"
    socket = f"/{SOCKET}"
    certificate = "/var/lib/clusterware-head-agent/head.pem"

    def __init__(self, heads: Heads, head: Head, work: Path) -> None:
        head.uid = uuid4().hex  # As on a real head, it says nothing about the name.
        super().__init__(head.name, head.uid, work)
        self._heads = heads
        self._head = head
        furnish(head)
        head.start_agent(OWN_STORE)
        self.write_entrance(head.argv())

    def path(self, path: str) -> Path:
        return self._head.path(path)

    @property
    def store(self) -> Path:
        return self.path(self._head.store)

    def crash(self, service: str) -> None:
        self._head.systemctl("kill", "--signal=KILL", service)

    def power_off(self) -> None:
        if self._head.is_on:
            self._heads.power_off(self._head)

    def power_on(self) -> None:
        if not self._head.is_on:
            self._heads.power_on(self._head)
            self.write_entrance(self._head.argv())


def start_agents(heads: Heads, booted: Sequence[Head], work: Path) -> Site:
    """Start the services and the agent of each head."""
    print("Starting a few services and the agent ...", flush=True)
    with ThreadPoolExecutor(4) as pool:
        return Site(list(pool.map(lambda head: BootedHead(heads, head, work), booted)), services.WITHOUT_RESTART)


def furnish(head: Head) -> None:
    """Give a head its services."""
    head.write(services.PROGRAM, services.PROGRAM_TEXT, 0o755)
    for name, text in services.UNITS.items():
        head.write(f"/etc/systemd/system/{name}", text)
    head.systemctl("daemon-reload")
    head.systemctl("enable", "--now", *services.STARTED)


def create_objects(head: Head) -> None:
    """Create the objects that refer to the store's files, through the API."""
    for path, body in images.OBJECTS:
        answer = head.api("POST", path, body)
        if answer.status != 201:
            raise RuntimeError(f"cannot create the demo's objects: POST {path}: {answer.body}")
