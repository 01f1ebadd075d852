"""The platform's own commands. The agent never changes the platform's objects, or adds a file to its store."""

from agent.base.text.advice import Command, command

PLATFORM_COMMANDS = {"image": "cw-imgctl", "bootconfig": "cw-bootctl", "repo": "cw-clusterctl repos"}
"""By the kind of object. In earlier versions of the platform, they begin with `scyld-`."""


def delete_image_command(uid: str) -> Command:
    """Return the command that deletes an image of the platform."""
    return command(PLATFORM_COMMANDS["image"], "-i", uid, "delete")


def help_command(program: str) -> Command:
    """Return the command that explains one of the `PLATFORM_COMMANDS`."""
    return command(*program.split(), "--help")
