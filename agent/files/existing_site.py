"""The advice for a site whose nodes used the store before the agent came. cw-headctl imports this module."""

from collections.abc import Sequence

from agent.base.text.formatting import join_some

GUIDE = '"Add the agent to an existing site" in the manual'
_MAX_PLACES = 10


def advise_protection(places: Sequence[str]) -> str:
    """Say where the agent has looked, and how to protect the rest. `places` are the existing paths of `scan_also`."""
    outside = f"and in {join_some(places, _MAX_PLACES)}" if places else "and has found no TFTP root to read"
    return (
        f"The agent has looked only in its objects, in this head's mounts and exports, {outside}. "
        "Add your other menus and scripts to [files] scan_also, and other needed files to [files] keep. "
        f"See {GUIDE}."
    )
