"""cw-headctl config check."""

from pathlib import Path

from agent.base.text.advice import Message, Text, ctl
from agent.config import Config, ConfigError, load
from agent.config.scan_places import find_place_problem
from agent.config.sections import TFTP_ROOTS
from agent.ctl.commands.config import views
from agent.ctl.commands.config.views import CheckedConfig
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.result import Result
from agent.ctl.host import storage_directories, unit_groups
from agent.ctl.host.applied_config import describe_differences, load_config, refuse_unusable_ports


def check_config(arguments: Arguments) -> Result[CheckedConfig]:
    """Check the configuration. Degraded if it is not applied."""
    if arguments.dev_directory:
        return _check_dev(arguments.config)
    config = load_config(Path(arguments.config))
    refuse_unusable_ports(config, Path(arguments.config))
    todo: list[Text] = [*describe_differences(config)]
    if todo:
        todo.append(Message(t"To write what is missing or differs: `{ctl('config', 'apply', root=True)}`"))
    todo += storage_directories.find_problems(config)
    todo += unit_groups.describe_problems(with_admin_group=False)
    todo += _check_places(config, is_sandboxed=True)
    check = CheckedConfig(arguments.config, config, todo)
    return Result(check, views.checked, views.checked_for_terminal, json=_to_json(check), exit_status=degraded_if(todo))


def _check_dev(path: str) -> Result[CheckedConfig]:
    """Check the configuration of an agent with --dev. There are no files of root that depend on it."""
    try:
        config = load(Path(path), {})
    except ConfigError as err:
        raise CliError(str(err)) from None
    check = CheckedConfig(path, config, _check_places(config, is_sandboxed=False))
    return Result(check, views.checked, json=_to_json(check), exit_status=degraded_if(check.todo))


def _check_places(config: Config, *, is_sandboxed: bool) -> list[Text]:
    todo: list[Text] = []
    for path in config.files.scan_also:
        if path in TFTP_ROOTS:
            continue
        try:
            if problem := find_place_problem(path, is_sandboxed=is_sandboxed):
                cause, remedy = problem
                todo.append(Message(t"[files] scan_also: {cause}. To fix that, {remedy}"))
        except PermissionError:
            continue  # The agent has other permissions than this user, and `status` reports those.
        except OSError as err:
            todo.append(f"[files] scan_also: {path} cannot be read: {err.strerror}")
    return todo


def _to_json(check: CheckedConfig) -> dict[str, object]:
    return {"config": check.path, "uid": check.config.head.uid, "todo": list(map(str, check.todo))}
