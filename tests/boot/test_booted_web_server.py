"""Who gets an image from a head with the sample configuration of nginx, and who reads it from the store."""

import pytest

from tests.support.booted.qemu_node import EXAMPLES, HEAD_ADDRESS
from tests.support.heads.layers import CHECKOUT

pytestmark = [pytest.mark.release, pytest.mark.fetched("nginx"), pytest.mark.programs("setfacl")]

NODE = "10.54.0.100"
OUTSIDER = "192.0.2.9"
NGINX = f"""user www-data; pid /run/nginx.pid; events {{}}
http {{ server {{ listen 80; include {EXAMPLES}/nginx-boot.conf; }} }}"""


def start_nginx(head):
    head.run("systemctl", "stop", "web", check=False)
    head.run("systemd-run", "--unit=web", "--service-type=forking", "/usr/local/sbin/nginx", "-c", "/etc/web.conf")


def download_from(head, address):
    """Return the HTTP status."""
    url = f"http://{HEAD_ADDRESS}/boot/compute/image"
    return head.run("curl", "-so", "/dev/null", "-w", "%{http_code}", "--interface", address, url).stdout


def is_read_by_others(head):
    return head.run("runuser", "-u", "nobody", "--", "cat", "/srv/boot/compute/image", check=False).returncode == 0


def list_boot_causes(head):
    findings = head.api("GET", "/head/doctor").data["findings"]
    return [one["cause"] for one in findings if one["check"] == "boot directory" and one["level"] != "ok"]


def test_only_the_nodes_and_the_head_get_the_image(fresh):
    head = fresh()
    for address in (HEAD_ADDRESS, NODE, OUTSIDER):
        head.run("ip", "address", "add", f"{address}/32", "dev", "lo")
    head.run("mkdir", "-p", "/var/lib/nginx", "/var/log/nginx")
    head.write("/usr/local/sbin/nginx", (CHECKOUT / "build/nginx").read_bytes(), 0o755)
    head.write("/etc/web.conf", NGINX)
    head.run("cw-headctl", "setup", "--yes", "--store", "/srv/new", "--boot", "/srv/boot")
    head.write("/root/file", "secret", 0o600)
    head.run("cw-headctl", "images", "add", "compute", "/root/file")
    head.run("cw-headctl", "bootconfigs", "add", "compute", "--image", "compute", "--kernel", "/root/file", "--wait")
    assert not is_read_by_others(head)
    assert list_boot_causes(head) == []

    # A site that includes the installed file, and has no list of networks, serves whom it served before.
    start_nginx(head)
    assert download_from(head, OUTSIDER) == "200"

    head.run("cp", f"{EXAMPLES}/nginx-nodes.conf", "/etc/clusterware-nodes.conf")
    start_nginx(head)
    assert download_from(head, OUTSIDER) == "403"
    assert download_from(head, NODE) == "200"
    assert download_from(head, "127.0.0.1") == "200"

    # In the open store of an earlier release, a private upload is opened for the set.
    head.run("sh", "-ec", "setfacl -b /srv/new; chmod 2775 /srv/new; cw-headctl config apply")
    head.write("/root/file", "new secret", 0o600)
    head.run("cw-headctl", "images", "set", "compute", "--content", "/root/file", "--wait")
    assert is_read_by_others(head)

    head.run("setfacl", "-m", "u:www-data:x,o::-", "/srv/new")
    assert not is_read_by_others(head)
    assert download_from(head, NODE) == "200"
    assert list_boot_causes(head) == []
