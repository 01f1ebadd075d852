"""The entry point of cw-headctl."""

from __future__ import annotations

import gc
import os
import signal
import sys

from agent.ctl.cli.parser import UsageExit, asks_for_json, parse_arguments
from agent.ctl.cli.signal_wakeup import wake_after_signals
from agent.ctl.commands.shared.options import DEFAULT_SOCKET
from agent.ctl.display.errors import CliError, ExitStatus, NoAgent
from agent.ctl.display.json_output import print_failure
from agent.ctl.display.output import discard_output, print_error
from agent.log.sanitize import sanitize_uncaught_exceptions

_OBJECTS_PER_COLLECTION = 100_000
"""Imports make many objects and no garbage. Only a command that runs for long needs the collector."""


def main(words: list[str]) -> int:
    """Run a command and return its exit status."""
    if "_ARGCOMPLETE" in os.environ:  # A shell asks for completions.
        from agent.ctl.cli.completion import complete  # argcomplete would slow down every command.

        complete()
    arguments = None
    try:
        arguments = parse_arguments(words)
        from agent.ctl.cli.dispatch import run_command  # The help needs no HTTP client.

        return run_command(arguments)
    except CliError as err:
        if isinstance(err, NoAgent) and arguments and arguments.socket == DEFAULT_SOCKET:
            from agent.config import CONFIG_PATH
            from agent.ctl.cli.invalid_config import add_config_error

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


def run() -> int:
    """Run the program, and return its exit status."""
    _open_closed_streams()
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]  # Not every terminal uses UTF-8.
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    status = _run()
    gc.freeze()  # The exit need not look for garbage.
    return status


if __name__ == "__main__":
    sys.exit(run())
