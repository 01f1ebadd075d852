"""Gives a booted head files that a cleanup may take. Without this, what a test writes to its store is the site's."""

from tests.support.heads.cluster import STATE
from tests.support.heads.head import wait_for

OWN_STORE = "[files]\nroot = /srv/store\nmin_age = 1s\nrecords_complete = yes\n"
"""The configuration of a head whose whole store is the agent's."""


def retire(head, *filenames):
    """Register each file as an image, and delete that image."""
    readings = head.path(f"{STATE}/checksums.json")
    for filename in filenames:
        created = head.api("POST", "/images", {"name": "retired", "content": {"filename": filename}})
        assert created.status == 201, created.body
        wait_for(lambda name=filename: readings.exists() and name in readings.read_text(), "the agent to note the file")
        assert head.api("DELETE", "/image/retired").status == 200
