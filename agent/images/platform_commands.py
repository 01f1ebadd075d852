"""The platform's own commands. The agent never changes the platform's objects, or adds a file to its store."""

PLATFORM_COMMANDS = {"image": "cw-imgctl", "bootconfig": "cw-bootctl", "repo": "cw-clusterctl repos"}
"""By the kind of object."""
