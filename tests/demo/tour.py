"""`make run`: commands to try, and scripts that crash a service and switch the power of a head."""

import os
import shlex
from pathlib import Path

from tests.demo import samples
from tests.demo.demo_site import Site, write_script
from tests.demo.screen import bold, print_paragraph


def show_tour(site: Site, work: Path) -> None:
    """Print the commands, and do what the scripts `power` and `crash` request. Does not return."""
    request = work / "request"
    answer = work / "answer"
    os.mkfifo(request)
    os.mkfifo(answer)
    for name in ("power", "crash"):
        write_script(work / name, f'echo "{name} $*" > {shlex.quote(str(request))} && cat {shlex.quote(str(answer))}')
    commands = _list_head_commands(site)
    if site.service:
        commands += _list_crash_commands(site, shlex.quote(str(work / "crash")))
    if site.is_cluster:
        commands += _list_cluster_commands(site, shlex.quote(str(work / "power")))
    if site.service_notice:
        print_paragraph(site.service_notice)
    print(f"\n{bold('The agent runs. Try these commands in another terminal:')}\n")
    for meaning, command in commands:
        print(f"  # {meaning}\n  {command}\n")
    print(bold("Press Ctrl-C to stop the agent and remove its data."), flush=True)
    while True:
        script, *words = request.read_text().split() or ["power"]
        answer.write_text(_crash(site, words) if script == "crash" else _switch(site, words))


def _crash(site: Site, words: list[str]) -> str:
    running = [service["name"] for service in site.target.poll("/head/services") or () if service["pid"]]
    if not running:
        return f"no service runs on {site.target.name}\n"
    if len(words) != 1 or words[0] not in running:
        return f"usage: crash {'|'.join(running)}\n"
    site.target.crash(words[0])
    return ""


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


def _list_crash_commands(site: Site, crash: str) -> list[tuple[str, str]]:
    target = f"{shlex.quote(str(site.target.entrance))} cw-headctl"
    is_ready = f"{target} services status {site.service} >/dev/null"
    return [
        (f"Let a service of {site.target.name} crash", f"{crash} {site.service}"),
        ("Wait until the agent has restarted it", f"until {is_ready}; do sleep 1; done"),
        ("What the agent saw and did", f"{target} logs --unit {site.service}"),
    ]


def _list_cluster_commands(site: Site, power: str) -> list[tuple[str, str]]:
    first = f"{shlex.quote(str(site.heads[0].entrance))} cw-headctl"
    last = shlex.quote(str(site.heads[-1].entrance))
    name = site.heads[-1].name
    return [
        (f"Simulate a power failure of {name}", f"{power} off {name}"),
        ("Wait until the other heads report it", f"until {first} heads down | grep -w {name}; do sleep 1; done"),
        (f"The agent's log lines about {name}", f"{first} logs --head-uid {name}"),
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
