"""Translates the commands in advice for an agent with --dev, which has no units, no user and no installed files."""

import os
from dataclasses import replace
from functools import partial, reduce
from pathlib import Path

from agent.app.dev_directory import SSH_KEY, STATE
from agent.base.text.advice import CTL, Command, Message, command, ctl
from agent.config.mode import DEV_ETCD_LOG, SystemdAccess, for_user_units
from agent.config.sections import StateConfig
from agent.config.system_files import AGENT_UNIT, AGENT_USER, ETCD_UNIT

_RESTART = Message(t"stop the agent, and start it again")

Words = tuple[str, ...]


def adapt_command(directory: Path, systemd: SystemdAccess, given: Command) -> Command | Message:
    """Return the command that works for the agent in this directory, or an instruction if there is none."""
    if given.words[0] == "apt-get":  # The rest of the line masks a unit of the system.
        return replace(given, chained=()) if systemd is SystemdAccess.NONE else given
    if given.words[:2] == ("find", "/etc/ssh"):
        return Message(t"delete {SSH_KEY} in the agent's directory, {_RESTART}")
    if given.words == ("clusterware-head-agent", "--check-config"):
        return ctl("config", "check", on=given.on)
    given = given.rewrite(partial(_replace_installed_names, directory))
    steps = [given.words, *(chained.words for chained in given.chained)]
    if any(map(_needs_restart, steps)):
        others = [Command(words, given.on, given.root) for words in steps if not _needs_restart(words)]
        return Message(t"{reduce(Command.then, others)}, then {_RESTART}") if others else _RESTART
    if _names_own_unit(given.words):
        return _adapt_unit_command(directory, given)
    return for_user_units(given) if systemd is SystemdAccess.USER else given


def _names_own_unit(words: Words) -> bool:
    return words[0] in ("systemctl", "journalctl") and any(word.startswith(AGENT_UNIT) for word in words)


def _needs_restart(words: Words) -> bool:
    """Each start with --dev does the work of `setup`, and starts etcd anew."""
    is_setup = words[:2] == (CTL, "setup") or words[:3] == (CTL, "config", "apply")
    return is_setup or (words[:2] == ("systemctl", "restart") and _names_own_unit(words))


def _replace_installed_names(directory: Path, words: Words) -> list[str]:
    replacements = {
        ("chown", f"{AGENT_USER}:"): os.geteuid(),
        ("chgrp", AGENT_USER): os.getegid(),
        ("find", f"{StateConfig().directory}/"): directory / STATE,
    }
    return [str(replacements.get((words[0], word), word)) for word in words]


def _adapt_unit_command(directory: Path, given: Command) -> Command | Message:
    match given.words:
        case ("journalctl", "-u", unit, *_) if ETCD_UNIT in (unit, f"{unit}.service"):
            log = Path(STATE, DEV_ETCD_LOG)  # The directory of another agent is not known.
            return command("tail", log if given.on else directory / log, on=given.on)
        case ("journalctl", "-u", _, *options):
            return ctl("logs", *(option for option in options if not option.startswith("--since=")), on=given.on)
        case ("systemctl", "reload", *_):
            return replace(given, words=("kill", "-HUP", str(os.getpid())), root=False)
        case ("systemctl", "status", *_):
            return command("pgrep", "-af", "agent --dev", on=given.on)
        case ("systemctl", "stop" | "mask", *_):
            return Message(t"stop the agent")
        case _:
            return given
