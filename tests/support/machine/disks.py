"""Disks for tests of single parts. An agent has its own."""

from pathlib import Path

from agent.base.disks.disks import Disks

DISKS = Disks(state=Path("/proc"), store=Path("/proc"))
"""They never hang, and a probe writes nothing."""
