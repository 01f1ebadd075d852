"""The routes of all handlers."""

from __future__ import annotations

from agent.app import config_routes as config
from agent.app import health_routes as health
from agent.app import metrics_route as endpoint
from agent.cluster import ca_routes as ca
from agent.cluster import peer_routes as peers
from agent.cluster import routes as join
from agent.compat.routes import with_old_names
from agent.database import routes as database
from agent.doctor import routes as doctor
from agent.files import routes as files
from agent.heads import routes as heads
from agent.images import routes as objects
from agent.services import routes as services
from agent.tokens import routes as tokens
from agent.web import openapi
from agent.web.router import Route

_MODULES = (heads, join, ca, services, files, database, tokens, config, doctor, health, endpoint, openapi, peers)

ROUTES: tuple[Route, ...] = with_old_names(
    *(route for module in _MODULES for route in vars(module).values() if isinstance(route, Route)),
    *objects.ROUTES,
    *peers.ETCD_ROUTES,
)
