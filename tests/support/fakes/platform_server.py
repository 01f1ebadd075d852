"""The platform's REST API, as far as the agent reads it: over TLS, for those who have the token.

It also runs on a booted head, and needs nothing but aiohttp there:

    python -m tests.support.fakes.platform_server PORT CERTIFICATE KEY TOKEN DIRECTORY

DIRECTORY has images.json, bootconfigs.json and repos.json, each `{"<uid>": {...}}`. The server reads
them at each request.
"""

import json
import ssl
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from aiohttp import web

PREFIX = "/api/v1"
Respond = Callable[[web.Request], Awaitable[web.StreamResponse]]
"""Answers `GET /api/v1/<collection>` and `GET /api/v1/<kind>/<uid>`. `request.match_info` has these parts."""


def success(objects: Any, **beside: Any) -> web.Response:
    """An answer as the platform documents it, and perhaps more fields in the envelope."""
    return web.json_response({"success": True, "data": objects, **beside})


def from_objects(request: web.Request, collections: Mapping[str, Any]) -> web.Response:
    """Answer with a list or with one object, or with the platform's 404."""
    uid = request.match_info.get("uid")
    objects = collections.get(f"{request.match_info['kind']}s" if uid else request.match_info["collection"])
    if objects is None or (uid and uid not in objects):
        return web.json_response({"success": False, "reason": "Not found"}, status=404)
    return success({uid: objects[uid]} if uid else objects)


def from_files(directory: Path) -> Respond:
    """Answer with the objects in the directory's files."""

    async def respond(request: web.Request) -> web.StreamResponse:
        return from_objects(request, {path.stem: json.loads(path.read_text()) for path in directory.glob("*.json")})

    return respond


def application(token: str, respond: Respond) -> web.Application:
    """The REST API. Without the token, every route answers 401."""

    async def answer(request: web.Request) -> web.StreamResponse:
        if request.headers.get("Authorization") != f"Bearer {token}":
            return web.json_response({"success": False, "reason": "Invalid token"}, status=401)
        return await respond(request)

    app = web.Application()
    app.router.add_get(PREFIX + "/{collection:[a-z]+s}", answer)
    app.router.add_get(PREFIX + "/{kind:[a-z]+}/{uid}", answer)
    return app


def tls(certificate: Path, key: Path | None = None) -> ssl.SSLContext:
    """The server's end of TLS."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


@asynccontextmanager
async def serving(app: web.Application, context: ssl.SSLContext) -> AsyncIterator[str]:
    """Serve on a free port of 127.0.0.1, and yield the platform_url."""
    runner = web.AppRunner(app, shutdown_timeout=0)
    await runner.setup()
    try:
        site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context)
        await site.start()
        yield f"https://127.0.0.1:{runner.addresses[0][1]}{PREFIX}"
    finally:
        await runner.cleanup()


if __name__ == "__main__":
    port, certificate, key, token, directory = sys.argv[1:]
    web.run_app(
        application(token, from_files(Path(directory))),
        port=int(port),
        ssl_context=tls(Path(certificate), Path(key)),
    )
