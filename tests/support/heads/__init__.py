"""Temporary heads with a real systemd, D-Bus, journal and polkit. They boot in a second.

A head is a systemd-nspawn container. Its root directory is an overlay of this machine's "/" without the units, home
directories and temporary files. The agent is installed with `make install`. All heads and hosts of a run are connected
to one private bridge. This needs root. Several runs can be active at the same time.

    with Heads() as heads:
        head = heads.boot("head1", store_size="64M")       # systemd runs, the agent is installed, not yet started
        head.write("/etc/systemd/system/clusterware-x.service", "[Service]\\nExecStart=/bin/sleep infinity\\n")
        head.start_agent(config="[files]\\nmin_age = 1s\\n")
        head.run("systemctl", "is-active", "clusterware-x")        # a command as root inside
        head.api("GET", "/head/services")                          # over the agent's Unix socket, from outside
        other = heads.host("other")                                # a network namespace with an address
        other.run("curl", "-k", f"https://{head.address}:52390/api/v1/head/peerurl")
        head.bus_address                                           # the head's system bus, to connect to from outside
        three = heads.boot_all("h1", "h2", "h3")                   # side by side, in about a second
        heads.network.cut_one_way("h1", "h2")                      # also: lose, partition, switch_down, repair
        three[0].signal(signal.SIGSTOP)                            # also: freeze, crash, kill_for_good
        heads.power_off(three[0])                                  # and power_on

`multi_homed.py` boots heads with several networks.

One process, the keeper, owns the namespaces of a run. It ends when the process that started it ends, and all heads end
with it.
"""

from tests.support.heads.head import Head
from tests.support.heads.run import Heads, Host

__all__ = ["Head", "Heads", "Host"]
