"""The entry point of cw-headctl."""

import gc
import os
import signal
import sys

lazy from agent.config import CONFIG_PATH
lazy from agent.ctl.cli.completion import complete
lazy from agent.ctl.cli.dispatch import run_command
lazy from agent.ctl.cli.invalid_config import add_config_error
lazy from agent.ctl.cli.parser import UsageExit, asks_for_json, parse_arguments
lazy from agent.ctl.cli.signal_wakeup import wake_after_signals
lazy from agent.ctl.cli.stale_warnings import print_stale_warnings
lazy from agent.ctl.commands.shared.options import DEFAULT_SOCKET
lazy from agent.ctl.display.errors import CliError, ExitStatus, NoAgent
lazy from agent.ctl.display.json_output import print_failure
lazy from agent.ctl.display.output import discard_output, print_error
lazy from agent.log.sanitize import sanitize_uncaught_exceptions

_OBJECTS_PER_COLLECTION = 100_000
"""Imports make many objects and no garbage. Only a command that runs for long needs the collector."""


def main(words: list[str]) -> int:
    """Run a command and return its exit status."""
    if "_ARGCOMPLETE" in os.environ:  # A shell asks for completions.
        complete()
    arguments = None
    try:
        arguments = parse_arguments(words)
        return run_command(arguments)
    except CliError as err:
        if isinstance(err, NoAgent) and arguments and arguments.socket == DEFAULT_SOCKET:
            add_config_error(err, CONFIG_PATH)
        print_error(err)
        _print_if_json(words, err)
        return err.exit_status
    except UsageExit as end:
        _print_if_json(words, CliError(end.reason, ExitStatus.USAGE))
        raise
    except Exception as err:
        _print_if_json(words, CliError(str(err) or repr(err)))
        raise
    finally:
        print_stale_warnings()


def _print_if_json(words: list[str], err: CliError) -> None:
    if asks_for_json(words):
        try:
            print_failure(err)
        except OSError:  # The exit status stays that of the failure.
            discard_output(sys.stdout)


def _open_closed_streams() -> None:
    """Open /dev/null for the standard streams that the caller has closed. Python sets them to None."""
    for name in ("stdin", "stdout", "stderr"):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, "r+", encoding="utf-8"))  # noqa: SIM115


def _run() -> int:
    """Run the command of this process. Handle Ctrl-C, and output that cannot be written."""
    sanitize_uncaught_exceptions()
    try:
        try:
            wake_after_signals()
            return main(sys.argv[1:])
        finally:
            sys.stdout.flush()
    except KeyboardInterrupt:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.kill(os.getpid(), signal.SIGINT)  # So that a loop in the shell ends, too.
    except BrokenPipeError:  # As after `| head`.
        discard_output(sys.stdout)
    except OSError as err:
        discard_output(sys.stdout)
        print_error(str(err))
    return ExitStatus.FAILED


def _may_defer(importer: str | None, _name: str, _names: tuple[str, ...] | None) -> bool:
    """Return whether an import may wait until its first use. A library may rely on the effects of its own."""
    if importer == "agent.ctl.display.terminal":  # Its import shows whether rich is damaged.
        return False
    package = (importer or "").partition(".")[0]
    return package in ("agent", "__main__") or package in sys.stdlib_module_names


def run() -> int:
    """Run the program, and return its exit status."""
    sys.set_lazy_imports_filter(_may_defer)
    sys.set_lazy_imports("all")
    _open_closed_streams()
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]  # Not every terminal uses UTF-8.
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    status = _run()
    gc.freeze()  # The exit need not look for garbage.
    return status


if __name__ == "__main__":
    sys.exit(run())
