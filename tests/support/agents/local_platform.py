"""The platform's REST API in the test's process, and the keys with which an agent reads it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from tests.support.etcd.members import server_certificate
from tests.support.fakes.platform_server import Respond, application, serving, tls
from tests.support.keys.pki import authority


@asynccontextmanager
async def local_platform(directory: Path, respond: Respond) -> AsyncIterator[str]:
    """Serve on loopback. Yields the lines for [files]. `directory` gets the certificates and the token."""
    ca = authority()
    (directory / "ca.pem").write_text(ca.pem)
    (directory / "token").write_text("secret")
    context = tls(server_certificate(ca, ["127.0.0.1"]).write(directory / "server.pem"))
    async with serving(application("secret", respond), context) as url:
        yield f"platform_url = {url}\nplatform_ca = {directory}/ca.pem\nplatform_token = {directory}/token\n"
