"""One head with its own kernel, SELinux enforcing and firewalld. Each test continues where the last one ended."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from agent.base.host.names import ETCD_UNIT, SERVICE_UNIT
from agent.config.system_files import ADMIN_GROUP
from agent.ctl.host.unit_groups import check_admin_group
from tests.journey.page import Page
from tests.support.documents import ROOT
from tests.support.heads.head import AUTO_CONFIG, CONFIG, SOCKET, wait_for
from tests.support.heads.layers import PYTHON
from tests.vm.machine import Machine, boot

pytestmark = pytest.mark.timeout(3600)

BASE_INI = "/opt/scyld/clusterware/conf/base.ini"
CLUSTER = "198.51.100"
OUTSIDE = "203.0.113"
NODES = "10.54.0"
INTERFACES = {NODES: "eth1", CLUSTER: "eth2", OUTSIDE: "eth3"}
"""Each network is a namespace inside the machine. The head is its host 1, and the client its host 2."""
PROBE = """
import errno, socket, sys
for port in sys.argv[2:]:
    number, protocol = port.split("/")
    client = socket.socket(type=socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
    client.settimeout(60)
    try:
        client.connect((sys.argv[1], int(number)))
        if protocol == "udp":
            client.send(b"x")
            client.recv(1)
    except OSError as err:
        if err.errno == errno.EHOSTUNREACH:
            continue
        assert err.errno == errno.ECONNREFUSED, err
    print(port)
"""
"""Prints the ports that firewalld does not reject. No server needs to listen."""


@pytest.fixture(scope="module")
def head() -> Iterator[Machine]:
    with boot(ROOT / "build/vm") as machine:
        yield machine


def read_problems(head: Machine) -> dict[str, Any]:
    """Return the findings of `doctor` by their causes."""
    findings = json.loads(head.run("cw-headctl doctor --json 2> /dev/null", check=False))["findings"]
    return {finding["cause"]: finding for finding in findings if finding["level"] != "ok"}


def download_image(head: Machine) -> str:
    return head.run("curl -s -o /dev/null -w '%{http_code}' localhost/boot/node/image")


def read_process_file(head: Machine, unit: str, name: str) -> str:
    return head.run(f"tr -d '\\0' < /proc/$(systemctl show -P MainPID {unit})/{name}")


def find_open_ports(head: Machine) -> dict[str, str]:
    ports = "52390/tcp 52391/tcp 52392/tcp 80/tcp 67/udp 69/udp"
    return {
        net: head.run(f"ip netns exec {net} {PYTHON} -S -c '{PROBE}' {net}.1 {ports} | xargs") for net in INTERFACES
    }


def open_firewall(head: Machine, page: str) -> None:
    lines = [command.text for command in Page(page).commands if command.text.startswith("firewall-cmd")]
    head.run("\n".join(lines).replace("10.1.0.0/16", f"{CLUSTER}.0/24"))


def read_setting(head: Machine, section: str, key: str) -> dict[str, Any]:
    settings = json.loads(head.run(f"curl -s --unix-socket /{SOCKET} http://head/head/config"))["data"]
    return next(one for one in settings if (one["section"], one["key"]) == (section, key))


def set_key(head: Machine, key: str, value: str) -> None:
    head.run(f"sed -i -E 's/^#?{key} =.*/{key} = {value}/' {CONFIG}")


def test_setup_starts_the_agent_with_a_linked_store(head: Machine) -> None:
    assert head.run("getenforce") == "Enforcing"
    head.run("mkdir '/srv/big disk' && ln -s 'big disk' /srv/images")
    head.run("chcon -h -t httpd_sys_content_t /srv/images")

    head.run("cw-headctl setup --store /srv/images --boot /srv/boot --services nginx")

    assert ":init_t:" not in read_process_file(head, SERVICE_UNIT, "attr/current")
    assert read_process_file(head, SERVICE_UNIT, "cmdline").startswith(f"{PYTHON}-sP")  # It has switched to malloc.
    assert read_process_file(head, SERVICE_UNIT, "comm") == "clusterware-hea"
    assert head.run("restorecon -nvR /etc/{systemd,polkit-1} /{etc,var/lib}/clusterware-head-agent") == ""


def test_the_agent_controls_a_confined_service(head: Machine) -> None:
    include = "include /usr/share/clusterware-head-agent/examples/nginx-boot.conf;"
    head.run(f"sed -i '/server_name _;/a {include}' /etc/nginx/sites-available/default")
    head.run("cp /usr/share/clusterware-head-agent/examples/nginx-nodes.conf /etc/nginx/clusterware-nodes.conf")

    head.run("cw-headctl services restart nginx")
    assert ":httpd_t:" in read_process_file(head, "nginx", "attr/current")
    for verb in ("disable", "enable"):
        head.run(f"cw-headctl services {verb} nginx")
        assert head.run("systemctl is-enabled nginx", check=False) == f"{verb}d"


def test_the_advice_labels_a_new_store_and_boot_directory(head: Machine) -> None:
    head.run("head -c 64K /dev/urandom > image && cw-headctl images add node ./image")
    head.run("cp /boot/vmlinuz-* kernel")
    assert "SELinux" in head.run("cw-headctl bootconfigs add node --image node --kernel ./kernel --wait")
    assert download_image(head) == "403"

    head.run(read_problems(head)["boot-label"]["command"])

    assert download_image(head) == "200"


def test_the_advice_labels_an_image_that_was_moved_into_the_store(head: Machine) -> None:
    head.run("head -c 64K /dev/urandom > moved && mv moved /srv/images/")
    changed = json.loads(head.run("cw-headctl images set node --content /srv/images/moved --wait --json"))
    assert "SELinux" in changed["warnings"][-1]
    assert download_image(head) == "403"

    head.run(read_problems(head)["boot-label"]["command"])

    assert download_image(head) == "200"
    assert "1 head now serves node." in head.run("cw-headctl bootconfigs set node --wait")


def test_the_advice_for_one_file_keeps_the_rule_of_the_site(head: Machine) -> None:
    head.run("chcon -t var_t /srv/images/moved")
    assert download_image(head) == "403"

    advice = read_problems(head)["boot-label"]["command"]
    head.run(advice)

    assert "semanage" not in advice
    assert download_image(head) == "200"


def test_the_manual_opens_each_port_only_to_its_network(head: Machine) -> None:
    head.run("sysctl net.ipv4.icmp_ratemask=0")  # Otherwise the kernel sends only the first rejections.
    for net, interface in INTERFACES.items():
        head.run(f"""
            ip netns add {net}
            ip link add {interface} up type veth peer name client netns {net}
            ip address add {net}.1/24 dev {interface}
            ip -n {net} address add {net}.2/24 dev client
            ip -n {net} link set client up""")
    assert find_open_ports(head) == {CLUSTER: "", NODES: "", OUTSIDE: ""}

    open_firewall(head, "how-to/cluster.md")
    open_firewall(head, "how-to/boot-a-node.md")

    # The manual opens DHCP to all, because a node has no address yet.
    assert find_open_ports(head) == {
        CLUSTER: "52390/tcp 52392/tcp 67/udp",
        NODES: "80/tcp 67/udp 69/udp",
        OUTSIDE: "67/udp",
    }


def test_the_kernel_applies_the_priorities_and_limits(head: Machine) -> None:
    head.run("cw-headctl token --join > /dev/null")

    for unit, io_weight in ((SERVICE_UNIT, 100), (ETCD_UNIT, 900)):
        assert head.run(f"cat /sys/fs/cgroup/system.slice/{unit}/{{cpu,io}}.weight") == f"900\ndefault {io_weight}"
        assert read_process_file(head, unit, "oom_score_adj") == "-500"
    limits = head.run(f"cat /sys/fs/cgroup/system.slice/{SERVICE_UNIT}/{{memory.max,pids.max,pids.events}}")
    assert limits.splitlines() == [str(1536 * 2**20), "256", "max 0"]


def test_a_reload_reaches_the_running_agent(head: Machine) -> None:
    process = head.run(f"systemctl show -P MainPID {SERVICE_UNIT}")
    set_key(head, "min_age", "1s")

    head.run(f"systemctl reload {SERVICE_UNIT}")

    wait_for(lambda: read_setting(head, "files", "min_age")["value"] == "1s", "the reload", 300)
    assert head.run(f"systemctl show -P MainPID {SERVICE_UNIT}") == process


def test_the_advice_renumbers_the_operators_group_and_keeps_the_labels(head: Machine) -> None:
    (finding,) = check_admin_group({ADMIN_GROUP: 900}, 5000)

    head.run(str(finding.command))

    assert head.run(f"stat -c %g /{SOCKET}") == "5000"
    assert head.run("restorecon -nv /etc/{group,gshadow,passwd}*") == ""


@pytest.mark.parametrize(("kind", "option"), [("iso9660", "-J"), ("udf", "-udf")])
def test_a_linked_medium_keeps_what_its_menu_names_and_no_namesake(head: Machine, kind: str, option: str) -> None:
    head.run(f"""
        cd $(mktemp -d) && mkdir EFI images && cp /bin/true images/initrd.img
        echo 'initrd /images/initrd.img http://head1/{kind}-live.img' > EFI/grub.cfg
        genisoimage -quiet -r {option} -o /srv/images/{kind}.iso .
        cd /srv/images && mkdir -p {kind} /srv/tftp && mount -t {kind} -o loop,ro {kind}.iso {kind}
        ln -s /srv/images/{kind} /srv/tftp/ && cp /bin/true {kind}-live.img
        install -d -m 2775 -g clusterware-agent {kind}-old && cp /bin/true {kind}-old/initrd.img
        for file in {kind}.iso {kind}-live.img {kind}-old/initrd.img; do
            cw-headctl images add retired /srv/images/$file --wait && sleep 2 && cw-headctl images rm retired --yes
        done && sleep 2""")
    wait_for(lambda: head.run("find /srv/images/ -xdev -type f -newerct '2 seconds ago'") == "", "min_age", 300)

    head.run("cw-headctl files rm --yes --force")

    assert head.run(f"cd /srv/images && find {kind}[-.]* -type f | sort | xargs") == f"{kind}-live.img {kind}.iso"


def test_the_advice_starts_an_agent_whose_base_ini_was_moved_into_place(head: Machine) -> None:
    head.run("echo '[app:main]' > base.ini && chcon -t user_home_t base.ini")
    head.run(f"mkdir -p $(dirname {BASE_INI}) && mv base.ini {BASE_INI}")
    head.run(f"! systemctl restart {SERVICE_UNIT}")

    finding = read_problems(head)["agent-not-ready"]

    assert f"{BASE_INI} (user_home_t)" in finding["detail"]
    for step in finding["steps"]:
        head.run(step["line"])
    head.run(f"systemctl is-active {SERVICE_UNIT}")


def test_the_agent_starts_with_a_base_ini_that_is_web_content(head: Machine) -> None:
    """Debian's policy allows this without the agent's module too."""
    uid = head.run(f"sed -n 's/^uid = //p' {AUTO_CONFIG}")
    head.run(f"echo 'head.uid = {uid}' >> {BASE_INI} && sed -i '/^uid = /d' {AUTO_CONFIG}")
    head.run("chcon -R -t httpd_sys_rw_content_t /opt/scyld")

    head.run(f"systemctl restart {SERVICE_UNIT}")

    setting = read_setting(head, "head", "uid")
    assert (setting["value"], setting["origin"]) == (uid, f"{BASE_INI}: head.uid")


def test_the_manual_loads_the_module_without_the_rpm(head: Machine) -> None:
    page = Page("reference/pip.md")

    head.run(re.sub(r"/opt/\S+/data", "/usr/share/clusterware-head-agent", page.command("checkmodule").text))
    head.run(page.command("semodule -i").text)

    assert re.search("clusterware_head_agent +cil", head.run("semodule --list-modules=full"))


def test_the_trash_expires_beside_a_chronyd_without_a_server(head: Machine) -> None:
    """The agent's monotonic clock follows the machine's date here, so that `date` lets hours pass."""
    head.run("printf 'local stratum 10\\nrtcsync\\n' > /etc/chrony/chrony.conf && systemctl start chrony")
    wait_for(lambda: "Stratum         : 10" in head.run("chronyc -n tracking"), "chronyd", 300)
    customize = PYTHON.replace("/bin/python3.15", "/lib/python3.15/sitecustomize.py")
    head.run(f"echo 'import time; time.monotonic = time.time' > {customize}")
    set_key(head, "trash_ttl", "3h")
    head.run(f"systemctl restart {SERVICE_UNIT} && cw-headctl database clean --yes")

    def is_in_trash_after(hours: int) -> bool:
        head.run(f"date -s '{hours} hours' && cw-headctl database clean --yes")
        return bool(head.run("find /srv/images/.trash -name 'udf-old*'"))

    assert is_in_trash_after(2)
    assert not is_in_trash_after(2)
