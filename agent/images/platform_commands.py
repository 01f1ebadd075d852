"""The platform's own commands. The agent never changes the platform's objects, or adds a file to its store."""

from agent.base.shell import shell_quote

PLATFORM_COMMANDS = {"image": "cw-imgctl", "bootconfig": "cw-bootctl", "repo": "cw-clusterctl repos"}
"""By the kind of object. In earlier versions of the platform, they begin with `scyld-`."""


def delete_image_command(uid: str) -> str:
    """Return the command that deletes an image of the platform."""
    return f"{PLATFORM_COMMANDS['image']} -i {shell_quote(uid)} delete"
