"""The agent runs for years, so nothing that the kernel limits may grow with its work."""

import pytest

from tests.soak.growth import Workload, find_leaks
from tests.support.booted.installing import dpkg

pytestmark = pytest.mark.release


def test_mappings_descriptors_and_threads_do_not_grow(boot, current):
    head = boot()
    dpkg(head, current)
    head.start_agent()
    workload = Workload(head)
    for _ in range(20):
        workload.do_everything()

    growth = workload.measure_growth(workload.do_everything, 50)

    assert find_leaks(growth) == {}
