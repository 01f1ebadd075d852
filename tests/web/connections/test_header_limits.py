"""The limits of a header hold however its bytes arrive."""

import asyncio
import contextlib
import socket

from agent.web.connections.connection import MAX_BYTES_AHEAD, MAX_HEADER_LINE_BYTES, MAX_HEADER_LINES
from tests.support.agents.local_head import connected_heads

START = b"GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"


def header_of(size: int) -> bytes:
    lines = START + b"".join(b"X-%d: %s\r\n" % (n, b"y" * 4000) for n in range(size // 4100))
    return (lines + b"X-Last: ").ljust(size - 4, b"y") + b"\r\n\r\n"


HEADERS = {
    "at the limit": (header_of(MAX_BYTES_AHEAD), 200),
    "one byte more": (header_of(MAX_BYTES_AHEAD + 1), 400),
    "120 KiB": (header_of(120 * 1024), 400),
    "longest line": (START + b"X: ".ljust(MAX_HEADER_LINE_BYTES, b"y") + b"\r\n\r\n", 200),
    "longer line": (START + b"X: " + b"y" * (MAX_HEADER_LINE_BYTES + 1) + b"\r\n\r\n", 400),
    "most lines": (START + b"X: y\r\n" * (MAX_HEADER_LINES - 2) + b"\r\n", 200),
    "more lines": (START + b"X: y\r\n" * (MAX_HEADER_LINES - 1) + b"\r\n", 400),
}


async def send(path: str, header: bytes, piece: int) -> int:
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(0)
        await loop.sock_connect(sock, path)
        with contextlib.suppress(ConnectionError):  # The refusal may come before the end.
            for start in range(0, len(header), piece):
                await loop.sock_sendall(sock, header[start : start + piece])
                await asyncio.sleep(0)
        return int((await loop.sock_recv(sock, 100)).split()[1])


async def test_a_header_has_the_same_limits_in_one_piece_and_in_many(tmp_path):
    async with connected_heads(tmp_path, 1) as (head,):
        for name, (header, status) in HEADERS.items():
            for piece in (len(header), 20_000, 500):
                assert await send(str(head.unix), header, piece) == status, (name, piece)
