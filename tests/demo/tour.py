"""`make run`: commands to try, and a switch for the power of each head."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from tests.demo import samples
from tests.demo.demo_site import Site, write_script
from tests.demo.screen import NO_SERVICES, bold


def show_tour(site: Site, work: Path) -> None:
    """Print the commands, and switch heads off and on as the script `power` requests. Does not return."""
    request = work / "request"
    answer = work / "answer"
    os.mkfifo(request)
    os.mkfifo(answer)
    write_script(work / "power", f'echo "$1 $2" > {shlex.quote(str(request))} && cat {shlex.quote(str(answer))}')
    commands = _list_head_commands(site)
    if site.is_cluster:
        commands += _list_cluster_commands(site, shlex.quote(str(work / "power")))
    if site.service is None:
        print(f"No services: {NO_SERVICES}.")
    print(f"\n{bold('The agent runs. Try these commands in another terminal:')}\n")
    for meaning, command in commands:
        print(f"  # {meaning}\n  {command}\n")
    print(bold("Press Ctrl-C to stop the agent and remove its data."), flush=True)
    while True:
        answer.write_text(_switch(site, request.read_text().split()))


def _switch(site: Site, words: list[str]) -> str:
    for head in site.heads:
        if words == ["off", head.name]:
            head.power_off()
            return ""
        if words == ["on", head.name]:
            head.power_on()
            return ""
    return f"usage: power on|off {'|'.join(head.name for head in site.heads)}\n"


def _request(site: Site, method: str, path: str, body: object = None) -> str:
    return f"{shlex.quote(str(site.heads[0].entrance))} {site.curl(method, path, body)} | python3 -m json.tool"


def _list_head_commands(site: Site) -> list[tuple[str, str]]:
    first = f"{shlex.quote(str(site.heads[0].entrance))} cw-headctl"
    target = f"{shlex.quote(str(site.target.entrance))} cw-headctl"
    restart = {"status": "restart", "services": [site.service]}
    services = [
        ("The services", _request(site, "GET", "/head/services")),
        ("Restart a service", _request(site, "POST", "/head/services", restart)),
        ("The services as a table (status 3 if one is down)", f"{first} services"),
    ]
    return [
        ("The state of the head", f"{first} status"),
        ("The URL at which a new head joins", _request(site, "GET", "/head/peerurl")),
        *(services if site.service else []),
        ("The plan for a clean of the database", _request(site, "GET", "/database/clean")),
        ("Clean it", _request(site, "POST", "/database/clean")),
        ("Unused files", _request(site, "GET", "/head/files/unused")),
        ("Why another file is needed", f"{first} files references compute.squashfs"),
        ("Move the unused files to the trash", _request(site, "DELETE", "/head/files/unused")),
        ("Restore a file", f"{target} files restore {samples.UNUSED[-1]}"),
        ("Who changed what", f"{target} logs --audit"),
        ("Heads that are down", _request(site, "GET", "/heads/down")),
    ]


def _list_cluster_commands(site: Site, power: str) -> list[tuple[str, str]]:
    first = f"{shlex.quote(str(site.heads[0].entrance))} cw-headctl"
    last = shlex.quote(str(site.heads[-1].entrance))
    name = site.heads[-1].name
    return [
        (f"Simulate a power failure of {name}", f"{power} off {name}"),
        ("Wait until the other heads report it", f"until {first} heads down | grep -w {name}; do sleep 1; done"),
        ("Show what to do (status 3: there is a problem)", f"{first} status"),
        (f"Remove {name} from the cluster", _request(site, "DELETE", "/heads/down")),
        (f"Switch {name} on", f"{power} on {name}"),
        (
            f"Wait until {name} reports that it was removed",
            f"until {last} cw-headctl status | grep 'removed from its cluster'; do sleep 1; done",
        ),
        (f"Let {name} join again", f'{last} sh -c "$({first} token --join) --force"'),
        ("Wait until all heads are up again", f"until {first} heads ok-to-stop {name}; do sleep 1; done"),
        (f"Let {site.target.name} leave the cluster", _request(site, "POST", "/database/leave")),
        ("The heads that remain (status 3 if one is not up)", f"{first} heads ls"),
    ]
