"""The network of a run: a bridge with a port for each machine, and network faults.

The receiver drops lost packets in its own namespace, so each direction of a connection can fail alone, and the sender
gets no error.
"""

import subprocess
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import permutations
from pathlib import Path

NETWORK = "10.77.0"
FIREWALLS = {"drop": "DROP", "firewalld": "REJECT --reject-with icmp-admin-prohibited"}
"""Targets of iptables, for `closed` and `dropped`."""
RESERVED = "/net/ipv4/ip_local_reserved_ports"
SYSCTL = Path(__file__).parents[3] / "packaging/system/clusterware-head-agent.sysctl"


def reserved_ports() -> str:
    """Return the ports that the packages reserve."""
    return SYSCTL.read_text().rpartition(" = ")[2].strip()


@dataclass(slots=True)
class Network:
    """The bridge and its machines. `enter` is the command that enters the namespaces of the keeper."""

    enter: Sequence[str] = ()
    addresses: dict[str, str] = field(default_factory=dict)
    """The addresses of the machines, by name."""
    _numbers: Iterator[int] = field(default_factory=lambda: iter(range(10, 255)))
    _lost: dict[tuple[str, str], float] = field(default_factory=dict)
    """The share of lost packets, by sender and receiver."""
    _bridges: set[str] = field(default_factory=set)
    """Those of `plug`."""

    def begin(self) -> None:
        """Create the bridge."""
        self._ip("link set lo up", "link add br0 type bridge", f"addr add {NETWORK}.1/24 dev br0", "link set br0 up")

    def add(self, name: str) -> str:
        """Connect a machine to the bridge, if it is new. Returns its address."""
        if name not in self.addresses:
            address = f"{NETWORK}.{next(self._numbers)}"
            self._ip(
                f"netns add {name}",
                f"link add v-{name} type veth peer name eth0 netns {name}",
                f"link set v-{name} master br0 up",
            )
            self._ip(
                "link set lo up",
                f"addr add {address}/24 dev eth0",
                "link set eth0 up",
                f"route add default via {NETWORK}.1",
                inside=name,
            )
            # On a real head, systemd-sysctl does this. In a container it may not.
            self._do("nsenter", f"--net=/run/netns/{name}", "tee", "/proc/sys" + RESERVED, stdin=reserved_ports())
            self.addresses[name] = address
        return self.addresses[name]

    def plug(self, name: str, interface: str, addresses: Sequence[str]) -> None:
        """Give a machine a further interface. Those with the same name share a bridge, which the faults spare."""
        if interface not in self._bridges:
            self._ip(f"link add {interface} up type bridge")
            self._bridges.add(interface)
        port = f"{interface}-{self.addresses[name].rpartition('.')[2]}"
        self._ip(f"link add {port} up master {interface} type veth peer name {interface} netns {name}")
        additions = (f"addr add {address} dev {interface}{' nodad' if ':' in address else ''}" for address in addresses)
        self._ip(*additions, f"link set {interface} up", inside=name)

    def remove(self, name: str) -> None:
        """Remove a machine."""
        self._ip(f"link del v-{name}", f"netns del {name}")
        del self.addresses[name]
        self._lost = {pair: share for pair, share in self._lost.items() if name not in pair}

    # --- Faults ---

    def cut(self, *names: str) -> None:
        """Disconnect these machines. They lose their carrier."""
        self._ip(*(f"link set v-{name} down" for name in names))

    def heal(self, *names: str) -> None:
        """Connect these machines again."""
        self._ip(*(f"link set v-{name} up" for name in names))

    def lose(self, share: float, senders: Collection[str], receivers: Collection[str]) -> None:
        """Lose a share (0 to 1) of the packets from the senders to the receivers."""
        for sender in senders:
            for receiver in receivers:
                if sender != receiver:
                    self._lost[sender, receiver] = share
        self._render(receivers)

    def cut_one_way(self, sender: str, receiver: str) -> None:
        """Lose all packets from one machine to another, but not the packets in the other direction."""
        self.lose(1.0, [sender], [receiver])

    def partition(self, *groups: Collection[str]) -> None:
        """Lose all packets between machines of different groups."""
        for one, other in permutations(groups, 2):
            self.lose(1.0, one, other)

    @contextmanager
    def switch_down(self) -> Iterator[None]:
        """Stop the bridge during the block. The machines keep their carrier."""
        self._ip("link set br0 down")
        try:
            yield
        finally:
            self._ip("link set br0 up")

    @contextmanager
    def closed(self, head: str, port: int, target: str = "DROP") -> Iterator[None]:
        """Drop all packets to a TCP port, from and to a head, during the block."""

        def change(verb: str) -> None:
            for chain in ("INPUT", "OUTPUT"):
                rule = f"{verb} {chain} -p tcp --dport {port} -j {target}"
                self._do("ip", "netns", "exec", head, "iptables", *rule.split(), stdin="")

        change("-A")
        try:
            yield
        finally:
            change("-D")

    @contextmanager
    def dropped(self, head: str, match: str, target: str = "DROP") -> Iterator[None]:
        """Drop the packets to a head that match these options of iptables, during the block."""
        iptables, rule = ("ip", "netns", "exec", head, "iptables"), ("INPUT", *match.split(), "-j", *target.split())
        self._do(*iptables, "-A", *rule, stdin="")
        try:
            yield
        finally:
            self._do(*iptables, "-D", *rule, stdin="")

    def repair(self) -> None:
        """Undo all faults."""
        lossy = {receiver for _, receiver in self._lost}
        self._lost.clear()
        self._render(lossy)
        self.heal(*self.addresses)

    # --- How it works ---

    def _render(self, receivers: Collection[str]) -> None:
        for receiver in receivers:
            rules = [
                f"-A INPUT -s {self.addresses[sender]}{_chance(share)} -j DROP"
                for (sender, to), share in self._lost.items()
                if to == receiver and share > 0
            ]
            table = "\n".join(["*filter", ":INPUT ACCEPT [0:0]", *rules, "COMMIT", ""])
            self._do("ip", "netns", "exec", receiver, "iptables-restore", stdin=table)

    def _ip(self, *commands: str, inside: str = "") -> None:
        where = ["-n", inside] if inside else []
        self._do("ip", *where, "-batch", "-", stdin="\n".join([*commands, ""]))

    def _do(self, *argv: str, stdin: str) -> None:
        command = [*self.enter, *argv]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, timeout=30)
        if done.returncode:
            raise RuntimeError(f"cannot change the network of the heads: {' '.join(argv)}: {done.stderr.strip()}")


def _chance(share: float) -> str:
    return "" if share >= 1 else f" -m statistic --mode random --probability {share:.6f}"
