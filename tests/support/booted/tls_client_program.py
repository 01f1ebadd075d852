"""The process of a `TlsClient`. Tests start many, so it imports only the standard library."""

import argparse
import http.client
import json
import socket
import ssl
import sys
from typing import Any


def run(address: str, certificate: str | None) -> None:
    """Send the requests from standard input, and print the responses."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    if certificate:
        tls.load_cert_chain(certificate)
    sock = tls.wrap_socket(socket.create_connection((address, 52390), timeout=60))
    connection = http.client.HTTPConnection("head")
    connection.auto_open = 0
    connection.sock = sock
    for line in sys.stdin:
        print(json.dumps(_ask(connection, json.loads(line))), flush=True)


def _ask(connection: http.client.HTTPConnection, request: dict[str, Any]) -> dict[str, Any]:
    try:
        connection.request(request["method"], request["path"], request["body"], request["headers"])
        response = connection.getresponse()
        text = response.read().decode()
        return {"status": response.status, "headers": dict(response.getheaders()), "body": text}
    except (OSError, http.client.HTTPException) as err:
        return {"broken": f"{type(err).__name__}: {err}"}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address")
    parser.add_argument("--certificate")
    given = parser.parse_args()
    run(given.address, given.certificate)
