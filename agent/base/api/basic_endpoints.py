"""The endpoints that `cw-headctl doctor` calls.

It must work while the agent's libraries are broken, and the types of the answers need msgspec. So these declarations
have no types. The `wire.py` of each feature adds them.
"""

from agent.base.api.endpoint import Endpoint

SHOW_REPORT = Endpoint("GET", "/head/doctor")
SHOW_PEER_URL = Endpoint("GET", "/head/peerurl")
LIST_HEADS = Endpoint("GET", "/heads")
SEARCH_PROGRESS = Endpoint("GET", "/head/files/progress")
LIST_UNUSED = Endpoint("GET", "/head/files/unused")
LIST_MISSING = Endpoint("GET", "/head/files/missing")
