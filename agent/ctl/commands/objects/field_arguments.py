"""Reads the fields and the files that the command line of `add` or `set` gives."""

import json
from collections.abc import Sequence
from contextlib import ExitStack

from agent.base.checksums import Checksum, parse_checksum
from agent.base.text.advice import Command, ctl
from agent.ctl.commands.objects.lookup import get_object
from agent.ctl.commands.objects.records import IMAGE, ReceivedObject
from agent.ctl.commands.objects.upload.input_file import STANDARD_INPUT, open_local_file
from agent.ctl.commands.objects.upload.writer import Edit
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.images.wire import Fields

FIELD_PREFIX = "field:"
"""The beginning of the `dest` of each argument that sets a field."""


def resolve_field(name: str) -> str:
    """Return the field that a person means by a name."""
    return "initramfs" if name == "initrd" else name


def read_given_fields(arguments: Arguments) -> Fields:
    """Return the values of the given options by field. The value of a file is its path."""
    return {
        name.removeprefix(FIELD_PREFIX): value
        for name, value in vars(arguments).items()
        if name.startswith(FIELD_PREFIX) and value is not None
    }


def read_edit(arguments: Arguments, stack: ExitStack, doing: str) -> Edit:
    """Return the given fields, and open the files until the stack ends.

    Raises CliError for invalid options, and for a file or an image that does not exist.
    """
    fields = read_given_fields(arguments)
    paths = {name: fields.pop(name) for name in arguments.kind.files if name in fields}
    if [*paths.values(), arguments.token_file].count(STANDARD_INPUT) > 1:
        raise CliError(f"cannot {doing}: only one file can come from standard input", ExitStatus.USAGE)
    expected = _assign_checksums(arguments.chksum, list(paths), doing)
    files = {name: open_local_file(stack, arguments.agent, path) for name, path in paths.items()}
    for name, checksum in expected.items():
        files[name].expected = checksum
    _check_utf8({"name": arguments.name, **fields}, doing)
    if "image" in fields:  # A record has the uid, so a name would always count as a change.
        fields["image"] = get_object(arguments.agent, IMAGE, fields["image"], doing).uid
    return Edit(fields, files)


def _check_utf8(fields: Fields, doing: str) -> None:
    for name, value in fields.items():
        try:
            json.dumps(value, ensure_ascii=False).encode()
        except UnicodeEncodeError:
            raise CliError(f"cannot {doing}: the value of {name} is not UTF-8", ExitStatus.USAGE) from None


def _assign_checksums(texts: list[str], fields: list[str], doing: str) -> dict[str, Checksum]:
    """Return the values of --chksum by field. `fields` are those of the given files."""

    def refusal(problem: str) -> CliError:
        return CliError(f"cannot {doing}: {problem}", ExitStatus.USAGE)

    if texts and not fields:
        raise refusal("--chksum needs a file")
    checksums: dict[str, Checksum] = {}
    for text in texts:
        name, _, value = text.partition("=")
        field = resolve_field(name)
        if field not in fields:
            if len(fields) > 1:
                forms = " and ".join(f"--chksum {given}=SUM" for given in fields)
                raise refusal(f"--chksum must name its file. Write {forms}")
            field = fields[0]
            value = text
        checksum = parse_checksum(value)
        if checksum is None:
            raise refusal(f"--chksum {text[:200]!r} is not a SHA-256 or SHA-1 of the {field}, as sha256sum prints it")
        if checksums.setdefault(field, checksum) != checksum:
            raise refusal(f"the {field} has two values of --chksum. Remove one")
    return checksums


def make_set_command(arguments: Arguments, stored: ReceivedObject, fields: Sequence[str]) -> Command:
    """Return the command that gives these fields the values of the arguments."""
    given = read_given_fields(arguments)
    words = [stored.kind.plural, "set", stored.argument]
    for field in fields:
        words += _format_option(field.replace("_", "-"), given[field])
    return ctl(*words)


def _format_option(name: str, value: object) -> list[str]:
    if value is True:
        return [f"--{name}"]
    if value is False:
        return [f"--no-{name}"]
    if isinstance(value, list):
        return [word for item in value for word in _format_option(name.removesuffix("s"), item)]
    if str(value).startswith("-"):  # As a word of its own, it would be an option.
        return [f"--{name}={value}"]
    return [f"--{name}", str(value)]
