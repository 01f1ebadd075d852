"""Clusters of the heads of a `Site`, in a private network. Their fake systemd runs a real etcd."""

import signal
from collections.abc import Awaitable
from functools import partial

from cryptography import x509

from agent.cluster.etcd_member.settings import SETTINGS_FILE
from agent.config.system_files import ETCD_UNIT
from agent.systemd.unit_manager import JOB_METHODS
from agent.tls.key_files import CA_FILE
from agent.tls.peer_certificate import fingerprint
from tests.faults.checks import soon
from tests.faults.heads import Head, Site
from tests.support.etcd.unit import EtcdProcess
from tests.support.machine.private_network import private_network
from tests.support.systemd.unit_specs import Spec

_JOB_TYPES = {method: verb for verb, method in JOB_METHODS.items()}


def enter_network(site: Site) -> None:
    """Move the test to a network with the addresses of three heads."""
    site.stack.enter_context(private_network([f"10.0.0.{number}" for number in (1, 2, 3)]))


async def start_head(site: Site, number: int, extra: str = "", *, has_name: bool = False) -> tuple[Head, EtcdProcess]:
    """Start a head, and return it with the unit of its member. An etcd would not resolve the names of `set_dns`."""

    def edit(text: str) -> str:
        if has_name:
            text = text.replace(f"https://127.0.0.{number}", f"https://10-0-0-{number}.test")
        return text.replace(f"127.0.0.{number}", f"10.0.0.{number}")

    head = await site.start(extra, number=number, program=("-m", "tests.faults.keeps_member"), edit=edit)
    member = EtcdProcess(head.daemon.directory / "state" / SETTINGS_FILE)
    site.stack.push_async_callback(member.end, signal.SIGKILL)

    def run_job(method: str) -> Awaitable[object]:
        return member.run_job(_JOB_TYPES[method], ETCD_UNIT, 0)

    head.systemd.install(ETCD_UNIT, Spec(install=False))
    head.systemd.programs[ETCD_UNIT] = run_job
    return head, member


async def form_cluster(first: Head, *others: Head) -> None:
    """Move the first head's records to etcd, and let the others join."""
    await first.daemon.data("POST", "/database/migrate")
    await first.restart()
    ca = x509.load_pem_x509_certificate((first.daemon.directory / "state" / CA_FILE).read_bytes())

    async def join(head: Head) -> None:
        made = await first.daemon.data("POST", "/head/token", {"permissions": ["HeadsJoin"], "lifespan": "1h"})
        body = {"url": first.daemon.url, "token": made["token"], "ca_sha256": fingerprint(ca)}
        await head.daemon.data("POST", "/head/join", body)

    for head in others:
        await soon(partial(join, head))()
        await head.restart()
