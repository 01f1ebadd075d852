"""The next step for a service. Each command is accepted in the service's present state, and has an effect. Pure."""

from collections.abc import Sequence
from functools import reduce

from agent.base.host.installation import DOCUMENTS
from agent.base.text.advice import CTL, Command, Message, Text, command, ctl, operands
from agent.base.text.service_names import short_name
from agent.config.system_files import AGENT_UNIT, ETCD_UNIT
from agent.log.journal_query import ALL_NAMESPACES
from agent.services.state.facts import Permission, ServiceFacts
from agent.services.state.slow_stops import KILL, SLOW_STOP, advise_ending_wait
from agent.services.state.unit_status import OWN_UNIT, join_short_names
from agent.systemd.units import POLKIT_DOWN, SystemdDisconnected, SystemdSilent, Trigger, Unit

DAEMON_RELOAD = command("systemctl", "daemon-reload", root=True)
RELOAD_AGENT = command("systemctl", "reload", AGENT_UNIT, root=True)
_SETUP = ctl("setup", root=True)
_START_LIMITS = ("start-limit-hit", "service-start-limit-hit", "unit-start-limit-hit", "trigger-limit-hit")


def next_command(advice: Message) -> Command | None:
    """Return the last command that root can run at once.

    A reload or `setup` follows an edit, and `disable`, a kill and `doctor` are second choices.
    """
    for line in reversed(advice.commands):
        is_second_choice = agent_verb(line) == "disable" or line.words[: len(KILL)] == KILL
        if line not in (DAEMON_RELOAD, RELOAD_AGENT, _SETUP, *POLKIT_DOWN.commands) and not is_second_choice:
            return line
    return None


def agent_verb(line: Command) -> str | None:
    """Return the subcommand, if the command is one of `cw-headctl services`."""
    return line.words[2] if line.words[:2] == (CTL, "services") else None


def systemctl(verb: str, *units: str, is_runtime: bool = False) -> Command:
    """Return the command with which root changes units."""
    options = ["--runtime"] if is_runtime else []
    return command("systemctl", verb, *options, *operands(*units), root=True)


def agent_command(verb: str, unit: str) -> Command:
    """Return a subcommand of `cw-headctl services`."""
    return ctl("services", verb, *operands(short_name(unit)))


def log_command(unit: str) -> Command:
    """Return the command that shows the journal of a unit."""
    if unit.endswith(".service"):
        return agent_command("logs", unit)
    return journal_command([unit])


def journal_command(units: Sequence[str]) -> Command:
    """Return the command that shows the journal of any units, also of those that the agent does not supervise."""
    return command("journalctl", ALL_NAMESPACES, "-n", "50", *(word for unit in units for word in ("-u", unit)))


def advise_reading(unit: str, then: Text = "") -> Message:
    """Advise to read the journal of a unit. `then` continues the sentence."""
    return Message(t"run `{log_command(unit)}`{then}")


def advise_on_silence(silence: SystemdSilent) -> Message:
    """Advise how to make the bus or systemd answer again. Root's systemctl does not need the bus."""
    if silence.is_bus:
        return Message(t"run `{systemctl('restart', 'dbus')}`")
    return Message(t"run `{command('journalctl', '-b', '_PID=1')}`; if systemd does not continue, reboot the head")


def advise_on_disconnection(outage: SystemdDisconnected) -> Message:
    """Advise how to bring the bus back, or systemd back to the bus."""
    advice = Message(t"see `{command('systemctl', 'status', 'dbus')}`; the agent connects again by itself")
    if outage.has_bus:
        return Message(t"{advice}. If systemd does not reconnect to D-Bus, run `{systemctl('daemon-reexec')}`")
    return advice


def _advise_after_reading(unit: str, line: Command) -> Message:
    return advise_reading(unit, Message(t", then `{line}`"))


def _advise_running(facts: ServiceFacts, start: Command) -> Message:
    if facts.was_stopped and not facts.stop_reason:  # The journal has no cause to look for.
        return Message(t"run `{start}`")
    return _advise_after_reading(facts.unit.name, start)


def advise_repair(unit: Unit | Trigger) -> Message:
    """Advise how to get a unit file that systemd loads."""
    if unit.load_state == "masked":
        unmask = systemctl("unmask", unit.name, is_runtime=unit.file_state == "masked-runtime")
        return Message(t"if it should start again, run `{unmask}`")
    if unit.load_state == "not-found":
        return Message(t"install the unit file {unit.name}, then run `{DAEMON_RELOAD}`")
    verify = command("systemd-analyze", "verify", *operands(unit.name))
    return Message(t"run `{verify}`, correct the unit file, then run `{DAEMON_RELOAD}`")


def advise_applying() -> Message:
    """Advise how to let the agent act on a service."""
    return Message(
        t"as root, run `{ctl('config', 'apply', root=True)}`: until then, the agent may not start or stop it. "
        t"{POLKIT_DOWN}"
    )


def advise_reset(unit: Unit) -> Message:
    """Advise how to clear the failure of a service that need not run."""
    return _advise_after_reading(unit.name, systemctl("reset-failed", unit.name))


def advise_restart_always(unit: str) -> Message:
    """Advise how to keep a daemon running that exits without an error. The agent restarts only failed services."""
    return Message(
        t"run `{agent_command('start', unit)}`. To have systemd restart it after such an exit, set Restart=always "
        t"with `{systemctl('edit', unit)}`"
    )


def advise_thaw(unit: Unit) -> Message:
    """Advise how to let a frozen service continue."""
    if unit.is_frozen_by_slice:
        return advise_reading(unit.name, Message(t", and thaw the slice that contains it"))
    return Message(t"run `{systemctl('thaw', unit.name)}`")


def advise_start(facts: ServiceFacts, *, or_disable: bool = False) -> Message:
    """Advise how to get a new process: a start of a service that is down, a restart of one that is active."""
    unit = facts.unit
    verb = "restart" if unit.is_active else "start"
    if facts.stopping_for >= SLOW_STOP:
        return advise_reading(unit.name, Message(t" to see whether it makes progress. {advise_ending_wait(unit)}"))
    if unit.load_state != "loaded":
        return advise_repair(unit)
    if unit.unloadable:
        return advise_repair(unit.unloadable)
    is_in_transition = unit.job_id != 0 or unit.active_state not in ("active", "inactive", "failed")
    if is_in_transition and not unit.is_stuck_in_reload:
        return advise_reading(unit.name)
    if unit.refuses_start or (verb == "restart" and unit.refuses_stop):
        return advise_reading(
            unit.name, Message(t". Its unit file refuses a manual {verb}: only another unit can start it")
        )
    if facts.permission is Permission.NEVER or _is_protected(unit.name, verb):
        line = systemctl(verb, unit.name)
        if unit.active_state == "failed":  # The agent resets the start limit before a start. systemctl does not.
            line = systemctl("reset-failed", unit.name).then(line)
        return _advise_running(facts, line)
    if facts.permission is Permission.NOT_APPLIED:
        return advise_applying()
    advice = _advise_running(facts, agent_command(verb, unit.name))
    can_disable = unit.file_state == "enabled" or unit.is_init_script
    if or_disable and can_disable and not _is_protected(unit.name, "disable"):
        return Message(t"{advice}; or `{agent_command('disable', unit.name)}`")
    return advice


def advise_on_lost_process(facts: ServiceFacts) -> Message:
    """Advise how to restart a daemon whose end systemd has not noticed, and how to let it notice the next one."""
    if not facts.unit.is_init_script:
        return advise_start(facts)
    guide = f"{DOCUMENTS}/how-to/services.md"
    return Message(t'{advise_start(facts)}. For automatic restarts, see "Init scripts" in {guide}')


def advise_parts(parts: Sequence[Unit]) -> Message:
    """Advise how to start the failed parts of a group, and how to have the enabled ones restarted."""
    names = [part.name for part in parts]
    steps = []
    # systemd may have unloaded any other part, and `reset-failed` would then fail.
    if failed := [part.name for part in parts if part.active_state == "failed"]:
        steps.append(systemctl("reset-failed", *failed))
    if startable := [part.name for part in parts if part.is_startable and not part.refuses_start]:
        steps.append(systemctl("start", *startable))
    advice = Message(t"run `{journal_command(names)}`")
    if steps:
        advice = Message(t"{advice}, then `{reduce(Command.then, steps)}`")
    restartable = [part.name for part in parts if part.is_enabled]
    if not restartable:
        return advice
    return Message(
        t"{advice}. The agent restarts only what [services] patterns matches: add {join_short_names(restartable)} "
        t"there, and run `{_SETUP}`"
    )


def advise_trigger(trigger: Trigger, service: Unit | None) -> Message:
    """Advise how to start a socket, timer or path. `service` is the unit that it starts, if the agent follows that."""
    if trigger.load_state == "not-found" and trigger.active_state == "failed":  # systemd keeps it until a reset.
        reset = systemctl("reset-failed", trigger.name)
        return Message(t"if you have removed it on purpose, run `{reset}`. Otherwise {advise_repair(trigger)}")
    requirement = service.unloadable if service else None
    for unit in (trigger, service, requirement):
        if unit is not None and unit.load_state != "loaded":
            return advise_repair(unit)
    # systemd refuses to start a socket while its service runs.
    running = None
    if service and trigger.name.endswith(".socket") and not service.has_ended:
        running = service
    if trigger.refuses_start or (running and (running.refuses_stop or running.refuses_start)):
        return advise_reading(trigger.name)
    line = systemctl("start", trigger.name)
    if running:
        line = systemctl("stop", running.name).then(line).then(systemctl("start", running.name))
    failed = [unit.name for unit in (trigger, service) if unit and unit.active_state == "failed"]
    if trigger.result in _START_LIMITS and failed:
        line = systemctl("reset-failed", *failed).then(line)
    return _advise_after_reading(trigger.name, line)


def possible_actions(facts: ServiceFacts) -> tuple[str, ...]:
    """Return those of start, restart and stop that the agent would accept now, and that would have an effect."""
    unit = facts.unit
    if facts.permission is not Permission.GRANTED or facts.silence is not None:
        return ()
    can_start = unit.is_startable and not unit.refuses_start
    is_possible = {
        "start": can_start and unit.has_ended and not unit.job_id,
        "restart": can_start and not unit.has_ended and not unit.refuses_stop,
        "stop": not unit.refuses_stop and (not unit.has_ended or unit.job_id != 0),
    }
    return tuple(verb for verb in is_possible if is_possible[verb] and not _is_protected(unit.name, verb))


def _is_protected(unit: str, verb: str) -> bool:
    """Return whether the agent's polkit rule refuses this on one of the agent's own units."""
    if unit == OWN_UNIT:
        return verb != "restart"
    if unit == ETCD_UNIT:
        return verb == "disable"
    return unit.startswith((f"{AGENT_UNIT}.", f"{AGENT_UNIT}-", f"{AGENT_UNIT}@"))
