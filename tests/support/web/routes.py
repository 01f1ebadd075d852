"""The routes of all features, without an agent. A test compares them with the routes of a running one."""

from collections.abc import Collection
from importlib import import_module
from inspect import signature
from types import SimpleNamespace
from typing import cast

from agent.cluster.provider_survey import Providers
from agent.config import Config, LiveConfig
from agent.heads.sole_files import SoleFiles
from agent.images.rollback.needs import ImageNeeds
from agent.records.record_store import RecordStore
from agent.web.router import Route
from agent.web.routes.openapi import with_document
from tests.support.machine.disks import DISKS

_MODULES = (
    "heads.routes",
    "cluster.removal_routes",
    "cluster.routes",
    "cluster.ca.routes",
    "services.routes",
    "files.routes",
    "database.routes",
    "tokens.routes",
    "app.routes",
    "doctor.routes",
    "web.routes.health",
    "web.routes.metrics",
    "heartbeat.routes",
    "images.objects.routes",
    "images.usage.routes",
    "images.prune.routes",
    "images.usage.store_routes",
    "images.rollback.routes",
    "images.content.routes",
    "copies.holders.routes",
    "copies.routes",
    "boot.routes",
    "cluster.etcd_member.peer_routes",
)


async def no_sole_files(uids: Collection[str]) -> dict[str, SoleFiles]:
    """For heads without a file store."""
    return dict.fromkeys(uids, SoleFiles())


async def no_obstacle(_uid):
    return Providers()


async def no_rollback_needs():
    return []


def agent_routes(**objects: object) -> list[Route]:
    """Return all routes. Each feature's `routes` gets the objects that its parameters name, and None for others."""
    objects.setdefault("disks", DISKS)
    objects.setdefault("live", LiveConfig(Config()))
    objects.setdefault("find_sole_files", no_sole_files)
    objects.setdefault("survey_providers", no_obstacle)
    objects.setdefault("note_download", lambda _image: None)
    objects.setdefault("rollbacks", no_rollback_needs)
    objects.setdefault("searching_peers", SimpleNamespace(progress=None))
    if store := objects.get("store"):
        objects.setdefault("image_needs", ImageNeeds(cast("RecordStore", store)))
    routes = []
    for name in _MODULES:
        make = import_module(f"agent.{name}").routes
        routes += make(*(objects.get(parameter) for parameter in signature(make).parameters))
    return with_document(routes)


ROUTES = agent_routes()
"""For their descriptions: the handlers lack their objects."""
