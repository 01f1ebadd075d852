"""A busy head takes long for the restart that its join needs."""

import pytest

from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import UNIT

pytestmark = [pytest.mark.release, pytest.mark.rare]


def test_the_others_do_not_warn_about_its_heartbeats():
    with Heads() as run:
        founder, busy = run.boot_all("head1", "head2")
        busy.write(f"/etc/systemd/system/{UNIT}.d/slow.conf", "[Service]\nExecStartPre=sleep 10\n")
        busy.systemctl("daemon-reload")
        cluster = Cluster(run)

        cluster.start([founder, busy])
        cluster.settled()

        assert "Head has joined" in founder.journal()
        assert "Heartbeats do not reach a head" not in founder.journal()
