"""The subcommands and options of `cw-headctl images`."""

from argparse import ArgumentParser

from agent.ctl.commands.objects.field_arguments import FIELD_PREFIX
from agent.ctl.commands.objects.images.listing import list_images
from agent.ctl.commands.objects.images.prune import prune, restore
from agent.ctl.commands.objects.options import FILE_HELP, add_commands, add_field, add_flag
from agent.ctl.commands.objects.records import IMAGE
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.options import add_lock_timeout_option


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl images` alone lists the images."""
    commands = add_subcommands(parser, required=False)
    set_command(parser, list_images, scope="one head")
    summary = "List the images, also the platform's, with what uses them; exit status 3 if that is not known"
    listing = add_command(commands, "ls", list_images, summary, scope="one head")
    listing.add_argument("--unused", action="store_true", help="only unused images, with the space that each frees")

    adding, setting = add_commands(commands, IMAGE, _add_fields)
    adding.add_argument(f"{FIELD_PREFIX}content", metavar="FILE", help=f"the packed image; {FILE_HELP}")
    add_field(setting, "content", "FILE", f"the new packed image; {FILE_HELP}")

    summary = "Delete the images that have been unused for a long time; exit status 3 if a planned one stays"
    pruning = add_command(commands, "prune", prune, summary, scope="this head", changes=True)
    pruning.add_argument(
        "--older-than", metavar="DURATION", required=True, help="only images unused for at least this long, such as 30d"
    )
    pruning.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    add_lock_timeout_option(pruning)
    summary = "Undo a prune: restore its images and their files; exit status 3 if one is missing or corrupt"
    restoration = add_command(commands, "restore", restore, summary, scope="this head", changes=True)
    restoration.add_argument("prune", metavar="PRUNE", help="the id that `images prune` printed")


def _add_fields(parser: ArgumentParser) -> None:
    add_field(parser, "parent", "IMAGE", "its parent image, which then counts as used")
    add_field(parser, "distro", "DISTRO", "the uid of its distribution")
    add_flag(parser, "frozen", "protect it from changes and removal")
