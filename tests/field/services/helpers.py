"""Helpers that the tests of services share."""

import json
from typing import Any

from tests.support.booted.unit_files import SLEEP, UnitFiles


def services(units: UnitFiles, *words: str) -> tuple[int, dict[str, Any]]:
    """The exit status of `cw-headctl services`, and its data about the first service."""
    done = units.head.run("cw-headctl", "--json", "services", *words, check=False)
    return done.returncode, json.loads(done.stdout)[0]


def add_tftp(units: UnitFiles, name: str, service: str = SLEEP) -> None:
    """A service and its socket, installed as those of tftp-server are."""
    units.add(f"{name}.socket", "[Socket]\nListenDatagram=127.0.0.1:6969", install="[Install]\nWantedBy=sockets.target")
    units.add(name, service, unit=f"Requires={name}.socket", install=f"[Install]\nAlso={name}.socket\n")
