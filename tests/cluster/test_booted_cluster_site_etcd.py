"""A cluster on an etcd that the site runs, with TLS and client certificates."""

import pytest

from tests.support.heads import Heads
from tests.support.heads.cluster import ETCD, Cluster, everywhere
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


def test_heads_join_and_leave_on_the_etcd_of_the_site(heads: Heads) -> None:
    first, second = machines = heads.boot_all("site1", "site2")
    url, file, ca = f"https://{first.address}:2379", "/etc/site-etcd.pem", "/etc/site-ca.pem"
    issue = (
        f"openssl req -x509 -newkey rsa:2048 -nodes -keyout - -subj /O=site -addext subjectAltName=IP:{first.address}"
    )
    pem = first.run(*issue.split()).stdout
    for head in machines:
        head.write(file, pem)
        head.write(ca, pem[pem.index("-----BEGIN CERTIFICATE") :])
    etcd = f"etcd --data-dir /srv/etcd --listen-client-urls {url} --advertise-client-urls {url} --client-cert-auth"
    files = [f"--cert-file={file}", f"--key-file={file}", f"--trusted-ca-file={ca}"]
    first.run("systemd-run", "--unit=site-etcd", "--service-type=notify", *etcd.split(), *files)

    cluster = Cluster(heads, config=f"[etcd]\nendpoints = {url}\nca = {ca}\ncertificate = {file}\n")
    cluster.start(machines)

    everywhere(machines, cluster.well, "both heads to be up", 60)
    assert [head.show(ETCD, "ActiveState") for head in machines] == ["inactive", "inactive"]
    image = first.api("POST", "/images", {"name": "shared"}).data
    second.run("cw-headctl", "leave", "--yes")
    assert image in second.api("GET", "/images").data
    wait_for(lambda: set(first.api("GET", "/heads").data) == {first.uid}, "the first head to be alone")
    heads.shut_down_all(machines)
