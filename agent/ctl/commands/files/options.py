"""The subcommands and options of cw-headctl files."""

import argparse
from argparse import ArgumentParser

from agent.base.arguments.argparse_internals import Subparsers
from agent.base.text.forms import FormError, parse_rate
from agent.ctl.commands.files.copies import sync, verify
from agent.ctl.commands.files.remove import remove_files
from agent.ctl.commands.files.store import accept_empty, list_missing, list_references, list_unused, show_usage
from agent.ctl.commands.files.trash import empty_trash, list_trash, restore
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.options import add_lock_timeout_option
from agent.files.paths import escape_non_utf8

_FILE_HELP = "only this file, as `cw-headctl files references` lists it"


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl files` alone lists the unused files."""
    set_command(parser, list_unused)
    commands = add_subcommands(parser, required=False)
    add_command(commands, "unused", list_unused, "List the unused files, and why others are kept")
    _add_removal(commands)

    references = add_command(commands, "references", list_references, "List which objects refer to which files")
    _add_names(references, "?", "only this file")

    summary = "List missing or corrupt files, and missing images; exit status 3 if there are any"
    add_command(commands, "missing", list_missing, summary)
    _add_copy_commands(commands)

    summary = "Confirm that the platform intentionally has no files of a kind"
    empty = add_command(commands, "accept-empty", accept_empty, summary, scope="this head", changes=True, root=True)
    empty.add_argument("kind", choices=("images", "bootconfigs", "repos"), help="the kind without files")

    usage = add_command(commands, "usage", show_usage, "Show disk usage: booted files, unused files, and the trash")
    text = "list the largest entries of this directory, and what keeps them; . is the top of the store"
    usage.add_argument("directory", metavar="DIR", nargs="?", type=escape_non_utf8, help=text)
    _add_trash_commands(commands)


def _add_removal(commands: Subparsers) -> None:
    summary = "Move the agent's or the named unused files to the trash; exit status 3 if a named or planned one stays"
    removal = add_command(commands, "rm", remove_files, summary, changes=True)
    _add_names(removal, "*", "a name as `cw-headctl files unused` lists it")
    removal.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    removal.add_argument(
        "--force", action="store_true", help="remove the files even if their number looks like a mistake"
    )
    removal.add_argument(
        "--overrule", action="store_true", help="remove the named files or directories even if a guess keeps them"
    )
    removal.add_argument("--recursive", action="store_true", help="remove the unused files below the named directories")
    add_lock_timeout_option(removal)
    removal.set_defaults(may_skip_heads=lambda arguments: not arguments.filename)


def _add_copy_commands(commands: Subparsers) -> None:
    summary = "Verify the checksums of the files; exit status 3 if some differ or are missing"
    parser = add_command(commands, "verify", verify, summary)
    _add_names(parser, "*", _FILE_HELP)

    summary = "Fetch missing files from other heads, and repair corrupt ones; exit status 3 if some remain"
    parser = add_command(commands, "sync", sync, summary, changes=True)
    _add_names(parser, "*", _FILE_HELP)
    parser.add_argument("--dry-run", action="store_true", help="only show what would be fetched and repaired")
    parser.add_argument("--no-repair", action="store_true", help="only fetch missing files, and do not ask")
    text = "bandwidth limit in bytes per second, such as 50M; 0 is unlimited (default: [files] fetch_rate)"
    parser.add_argument("--rate", metavar="SIZE", type=_parse_rate, help=text)


def _add_trash_commands(commands: Subparsers) -> None:
    add_command(commands, "trash", list_trash, "List the removed files that can be restored")

    summary = "Restore removed files; exit status 3 if an error keeps some in the trash"
    restoration = add_command(commands, "restore", restore, summary, changes=True)
    _add_names(restoration, "+", "a name as `cw-headctl files trash` lists it, or a directory")
    restoration.add_argument("--slot", help="of several copies with one name, the one in this slot (default: newest)")

    summary = "Delete everything in the trash permanently; exit status 3 if an error keeps a file"
    emptying = add_command(commands, "empty-trash", empty_trash, summary, changes=True)
    emptying.set_defaults(confirm_word="empty")
    emptying.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    emptying.add_argument("--force", action="store_true", help="do not check whether an object refers to the files")


def _add_names(parser: ArgumentParser, nargs: str, text: str) -> None:
    """Add names of files. A shell completes one that is not UTF-8 with its bytes, which JSON cannot carry."""
    parser.add_argument("filename", metavar="FILE", nargs=nargs, type=escape_non_utf8, help=text)


def _parse_rate(text: str) -> int:
    try:
        return parse_rate(text)
    except FormError as err:
        raise argparse.ArgumentTypeError(str(err)) from None
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError("must be bytes a second, such as 50M, or 0 for no limit") from None
