"""pages.py DIRECTORY: writes the manual pages.

clusterware-head-agent(8) and cw-headctl(8) are made from their argument parsers, head-agent.ini(5) from the sections of
the configuration. Their date is $SOURCE_DATE_EPOCH.
"""

import argparse
import os
import re
import sys
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from agent import __main__ as daemon  # From this checkout, whatever the current directory is.
from agent import __version__
from agent.base.arguments.argparse_internals import is_subparsers, list_actions
from agent.config.sections import REPEATED, SECTIONS, keys
from agent.ctl.cli.command_tree import EXIT_STATUSES, GROUPS, synonyms_of, walk
from agent.ctl.cli.examples import EXAMPLES
from agent.ctl.cli.help import common_options, own_arguments
from agent.ctl.cli.parser import build_parser
from agent.ctl.commands.shared.declaration import name_of

CONFIG = "/etc/clusterware-head-agent/head-agent.ini"
DOCUMENTS = "/usr/share/doc/clusterware-head-agent/docs/"
COMMON_TASKS = {
    "See what is wrong, and what to run next": ["cw-headctl status"],
    "Restart a service on another head": ["cw-headctl --head head2 services restart chronyd"],
    "List the unused files, and move them to the trash": ["cw-headctl files unused", "cw-headctl files rm"],
    "Get a file back": ["cw-headctl files restore rescue.iso"],
    "Check that this head may be rebooted now": ["cw-headctl heads ok-to-stop"],
}


def escaped(text: str) -> str:
    """Escape text for roff. Hyphens become minus signs, so that commands can be copied."""
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return re.sub(r"^(?=[.'])", r"\\&", text, flags=re.MULTILINE)


def prose(text: str) -> str:
    """Format sentences: one on each line, with text in backticks in bold."""
    parts = escaped(re.sub(r"(?<=[.:;]) (?=[A-Z])", "\n", text)).split("`")
    return "".join(f"\\fB{part}\\fR" if number % 2 else part for number, part in enumerate(parts))


def head(name: str, section: int, about: str) -> Iterator[str]:
    """The beginning of a page."""
    moment = datetime.fromtimestamp(int(os.environ.get("SOURCE_DATE_EPOCH") or 0), UTC)
    yield '.\\" Made by packaging/man/pages.py.'
    yield f'.TH {name.upper()} {section} {moment:%Y-%m-%d} "ClusterWare head agent {__version__}"'
    yield from (".nr HY 0", ".nh", ".ad l")  # No hyphenation, so that names can be copied. Some macros restore HY.
    yield from (".SH NAME", f"{escaped(name)} \\- {escaped(about)}")


def item(tag: str, text: str) -> Iterator[str]:
    """A tagged paragraph. The tag is roff."""
    yield from (".TP", tag, prose(text))


def daemon_page() -> Iterator[str]:
    """clusterware-head-agent(8)."""
    parser = daemon.build_parser()
    yield from head(parser.prog, 8, "supervises a ClusterWare head node")
    yield from (".SH SYNOPSIS", f".B {escaped(parser.prog)}")
    for action in list_actions(parser):
        yield f"[\\fB{escaped(action.option_strings[-1])}\\fR{option_value(action)}]"
    yield from (".SH DESCRIPTION", prose(str(parser.description)))
    yield prose(
        "It answers other heads over TLS and operators on a Unix socket, mostly through `cw-headctl`. systemd runs it: "
        "`systemctl start clusterware-head-agent`. To read its journal, with explanations: "
        "`journalctl -x -u clusterware-head-agent`."
    )
    yield ".SH OPTIONS"
    for action in list_actions(parser):
        names = ", ".join(f"\\fB{escaped(name)}\\fR{option_value(action)}" for name in action.option_strings)
        text = (action.help or "").replace("%(default)s", str(action.default))
        yield from item(names, sentence(text))
    yield ".SH EXIT STATUS"
    for part in str(parser.epilog).removeprefix("Exit status: ").rstrip(".").split(", "):
        status, _, text = part.partition(" ")
        yield from item(f"\\fB{status}\\fR", sentence(text))
    yield ".SH SIGNALS"
    yield from item("\\fBSIGTERM\\fR, \\fBSIGINT\\fR", "Stop, without dropping a request.")
    yield from item("\\fBSIGHUP\\fR", "Load the configuration. The journal names the keys that need a restart.")
    yield ".SH FILES"
    yield from item(f"\\fI{escaped(CONFIG)}\\fR", "The configuration.")
    yield from item("\\fI/run/clusterware\\-head\\-agent.sock\\fR", "The operators' socket.")
    yield from item("\\fI/var/lib/clusterware\\-head\\-agent/\\fR", "Database, backups and certificates.")
    yield from documents()
    yield from also("cw-headctl(8)", "head-agent.ini(5)", "systemd.service(5)")


def option_value(action: argparse.Action) -> str:
    """What follows the name of an option of the daemon."""
    if not action.metavar:
        return ""
    return f" [\\fI{action.metavar}\\fR]" if action.nargs == "?" else f" \\fI{action.metavar}\\fR"


def command_page() -> Iterator[str]:
    """cw-headctl(8)."""
    parser = build_parser()
    yield from head("cw-headctl", 8, "operate the ClusterWare head agent")
    yield from (".SH SYNOPSIS", ".B cw\\-headctl", "[\\fIOPTION\\fR...] \\fICOMMAND\\fR [\\fIARGUMENT\\fR...]")
    yield from (".SH DESCRIPTION", "Sends requests to the agent of this head, and through it to other heads.")
    yield "A command that removes or replaces something shows first what and how much, and asks."
    yield ".SH COMMANDS"
    titles = {next(iter(commands)): title for title, commands in GROUPS.items()} | {"help": "About this program"}
    for command in walk(parser):
        if title := titles.get(name_of(command)):
            yield f".SS {title}"
        yield from command_item(command)
    yield from (".SH OPTIONS", "Before the command or after it. Each command above lists those that work with it.")
    for action in filter(is_argument, list_actions(parser)):
        yield from argument(action)
    yield ".SH EXIT STATUS"
    for status, text in EXIT_STATUSES.items():
        yield from item(f"\\fB{status}\\fR", sentence(text))
    yield ".SH ENVIRONMENT"
    yield from item("\\fBCW_HEADCTL_SOCKET\\fR", "The agent's socket, unless an option names one.")
    yield from item("\\fBNO_COLOR\\fR", "If it is set, the output has no colours. Files and pipes never have any.")
    yield from item("\\fBCOLUMNS\\fR", "The width of tables. watch(1) sets it.")
    yield ".SH FILES"
    yield from item("\\fI/run/clusterware\\-head\\-agent.sock\\fR", "The agent's socket.")
    yield from documents()
    yield ".SH EXAMPLES"
    for purpose, lines in COMMON_TASKS.items():
        yield from (".PP", f"{purpose}:", ".RS", *example(lines), ".RE")
    yield from also("clusterware-head-agent(8)", "head-agent.ini(5)", "journalctl(1)", "watch(1)")


def command_item(command: argparse.ArgumentParser) -> Iterator[str]:
    """A command with its arguments, its other names and its examples."""
    arguments = own_arguments(command)
    tag = " ".join([f"\\fB{escaped(command.prog)}\\fR", *map(usage, arguments)])
    yield from item(tag, sentence(str(command.description)))
    options = [action.option_strings[0] for action in common_options(command)]
    for title, words in (("Other names", synonyms_of(command)), ("Common options", options)):
        if words:
            yield from (".br", prose(f"{title}: {', '.join(f'`{word}`' for word in words)}."))
    yield ".RS"
    for action in arguments:
        yield from argument(action)
    yield from (*example(EXAMPLES.get(name_of(command), ())), ".RE")


def example(lines: Iterable[str]) -> Iterator[str]:
    """Command lines that can be copied."""
    yield from (".PP", ".EX", *(escaped(line).replace("'", "\\(aq") for line in lines), ".EE", ".nh")


def is_argument(action: argparse.Action) -> bool:
    """Return whether it is an option or an argument, and not the list of subcommands."""
    return not is_subparsers(action)


def usage(action: argparse.Action) -> str:
    """An argument as the usage shows it."""
    value = f"\\fI{escaped(str(action.metavar or action.dest.upper()))}\\fR"
    if action.option_strings:
        text = f"\\fB{escaped(action.option_strings[0])}\\fR" + ("" if action.nargs == 0 else f" {value}")
        return text if action.required else f"[{text}]"
    return {"?": f"[{value}]", "*": f"[{value}...]", "+": f"{value}..."}.get(str(action.nargs), value)


def argument(action: argparse.Action) -> Iterator[str]:
    """An argument with its description."""
    value = f"\\fI{escaped(str(action.metavar or action.dest.upper()))}\\fR"
    names = ", ".join(f"\\fB{escaped(name)}\\fR" for name in action.option_strings)
    tag = f"{names} {value}" if names and action.nargs != 0 else names or value
    text = str(action.help)
    choices = ", ".join(action.choices or ())
    if choices not in text:
        text += f": {choices}"
    yield from item(tag, sentence(text))


def configuration_page() -> Iterator[str]:
    """head-agent.ini(5)."""
    yield from head("head-agent.ini", 5, "configuration of the ClusterWare head agent")
    yield from (".SH SYNOPSIS", f".I {escaped(CONFIG)}", ".SH DESCRIPTION")
    yield prose(
        "A section begins with its name in brackets. Each line below sets a key: `key = value`. Other keys have their "
        "defaults. Unknown keys are refused. To apply changes: `cw-headctl setup`. To only check the file: "
        "`clusterware-head-agent --check-config`."
    )
    yield ".PP"
    yield prose(
        "`[head] uid`, `[auth] ssh_key` and `[etcd] client_port` are exceptions. If this file lacks one, the value in "
        "`head-agent.auto.ini` counts, where `cw-headctl setup` stores what it chose or found in use. To return to a "
        "default, write it into this file."
    )
    for name, section in (SECTIONS | REPEATED).items():
        header = f"{name} NAME" if name in REPEATED else name
        yield from (f'.SH "[{escaped(header)}]"', prose(str(section.__doc__)))
        for spec in keys(name).values():
            kind = spec.metadata["kind"]
            default = kind.format(spec.default)
            restart = " It takes effect at the next restart." if spec.metadata["restart"] else ""
            yield from item(f"\\fB{escaped(spec.name)}\\fR", str(spec.metadata["meaning"]))
            yield from (".br", prose(f"Allowed: {kind.allowed}.{restart}"))
            yield from (".br", f"Default: \\fB{escaped(default)}\\fR" if default else "Default: empty.")
    yield from also("clusterware-head-agent(8)", "cw-headctl(8)")


def sentence(text: str) -> str:
    """Begin with a capital, and end with a full stop."""
    return f"{text[:1].upper()}{text[1:]}" + ("" if text.endswith((".", "?")) else ".")


def documents() -> Iterator[str]:
    """The directory of the documentation."""
    yield from item(f"\\fI{escaped(DOCUMENTS)}\\fR", "The documentation. `README.md` is the index.")


def also(*pages: str) -> Iterator[str]:
    """References to other pages."""
    yield ".SH SEE ALSO"
    for number, page in enumerate(pages, 1):
        name, _, section = page.partition("(")
        yield f".BR {escaped(name)} ({section}" + (" ," if number < len(pages) else "")


def write(directory: Path, name: str, lines: Iterable[str]) -> None:
    """Replace one page by a rename, if it has changed. Another build may be copying the directory."""
    page = directory / name
    content = ("\n".join(lines) + "\n").encode()
    if page.exists() and page.read_bytes() == content:
        return
    fresh = directory.parent / f".{name}.{os.getpid()}"
    fresh.write_bytes(content)
    fresh.replace(page)


if __name__ == "__main__":
    place = Path(sys.argv[1])
    place.mkdir(parents=True, exist_ok=True)
    write(place, "clusterware-head-agent.8", daemon_page())
    write(place, "cw-headctl.8", command_page())
    write(place, "head-agent.ini.5", configuration_page())
