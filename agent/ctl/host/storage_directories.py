"""The file store, the state directory and the boot directory: root creates them, and checks the agent's access."""

import errno
import os
import re
import stat
from contextlib import suppress
from pathlib import Path

from agent.base.disks.mounts import find_missing_mount
from agent.base.text.advice import Message, Text, command
from agent.base.text.formatting import join_some
from agent.boot.layout import list_directory
from agent.boot.web_access import admit_web_server
from agent.config import Config, StateConfig
from agent.config.auto_file import HEAD_UID
from agent.config.lookups import Account, LookupTimeout, find_group_id, find_group_name, find_user
from agent.config.read_permission import closed_parent, sandbox_problem
from agent.config.saved_uid import saved_uid
from agent.config.system_files import AGENT_USER, read_store_group_id
from agent.ctl.display.errors import CliError
from agent.ctl.host.unit_groups import advise_on_unnamed_group

_STORE_MODE = 0o2770
"""The group can write, and new files belong to the group. Other users cannot enter."""
_MAX_SYMLINKS = 40
"""The most symbolic links in a path, as in Linux."""


def create_directories(config: Config, *, enables_boot: bool = False) -> list[str]:
    """Create the directories if they are missing. Return what was done. Raises OSError, CliError.

    An existing store is changed only if it is empty, such as a disk that has just been mounted. Nothing is
    changed below the mount point of a file system that is not mounted.

    The web server is admitted to a closed store if that or the boot directory is new, or with `enables_boot`. So an
    upgrade opens nothing.
    """
    user = find_user(AGENT_USER)
    group = find_group_id(AGENT_USER)
    if user is None or group is None:
        raise LookupError(f"there is no {'group' if user else 'user'} {AGENT_USER}")
    done = []
    root = config.files.root
    is_mounted = find_missing_mount(root) is None
    if is_mounted and not os.path.lexists(root):
        _create_directory(root, _STORE_MODE, 0, group)
        done.append(f"Made {root}, for root and the group {AGENT_USER}")
    elif is_mounted and _find_store_problems(config) and _is_unused(root):
        root = root.resolve()
        is_served = any(root.is_relative_to(os.path.realpath(place)) for place in config.files.scan_also)
        others = root.stat().st_mode & (stat.S_IROTH | stat.S_IXOTH) if is_served else 0  # For the TFTP server.
        os.chown(root, 0, group)
        root.chmod(_STORE_MODE | others)
        done.append(f"Gave {root}, which is empty, to root and the group {AGENT_USER}")
    is_new_store = bool(done)
    state = config.state.directory
    default = StateConfig().directory
    if not os.path.lexists(state) and not find_missing_mount(state):
        if saved_uid(default) == config.head.uid:
            todo = Message(t"Stop the agent and its etcd, then run: {command('cp', '-a', default, state, root=True)}")
            raise CliError(Message(t"{state}: this head's keys and records are not there. {todo}"))
        _create_directory(state, 0o700, user.uid, user.gid)
        done.append(f"Made {state}, for the agent alone")
    if (boot := config.boot_directory) and not (sandbox_problem(boot) or find_missing_mount(boot)):
        prepared = _prepare_boot_directory(boot, user)
        done += prepared
        if prepared or is_new_store or enables_boot:
            done += _admit_to_store(root)
    return done


def _prepare_boot_directory(boot: Path, user: Account) -> list[str]:
    """Let the agent write the sets, and let every user read them."""
    if not os.path.lexists(boot):
        _create_directory(boot, 0o755, user.uid, user.gid)
        return [f"Made {boot}, for the agent to write and for all to read"]
    if boot.exists() and _is_unused(boot):
        os.chown(boot, user.uid, user.gid)
        boot.chmod(0o755)
        return [f"Gave {boot}, which is empty, to the agent"]
    return []


def _admit_to_store(store: Path) -> list[str]:
    """Let the web server follow the links of the sets. If that fails, the finding `boot-closed` says what to run."""
    with suppress(OSError):
        if store.is_dir() and _is_placed_by_root(store) and (users := admit_web_server(store)):
            return [f"Let {join_some(users)} enter {store}, so that the web server can read the files of nodes"]
    return []


def _is_placed_by_root(directory: Path) -> bool:
    """Return whether only root can make the path lead elsewhere. Others may write in the directory itself."""
    if not is_root_controlled(directory.parent):
        return False
    return not directory.is_symlink() or _is_placed_by_root(directory.parent / directory.readlink())


def is_new_store_with_files(root: Path) -> bool:
    """Return whether the store has files, and no agent has made its trash there yet."""
    return not os.path.lexists(root / ".trash") and any(files for _, _, files in os.walk(root))


def find_problems(config: Config, *, with_store_mode: bool = True) -> list[Text]:
    """Return why the agent cannot use its directories, each with the next command."""
    try:
        of_store = _find_store_problems(config, with_mode=with_store_mode)
        return [*_find_state_problems(config), *of_store, *_find_boot_problems(config)]
    except LookupTimeout as err:
        return [err.message]


def _find_boot_problems(config: Config) -> list[Text]:
    if not (boot := config.boot_directory):
        return []
    if problem := sandbox_problem(boot):
        return [f"{problem}. Change [boot] directory"]
    if mount := find_missing_mount(boot):
        return [Message(t"the boot directory cannot be used: {mount.problem}")]
    try:
        foreign = list_directory(boot).foreign
    except OSError as err:
        return [f"the boot directory {boot} cannot be used: {err.strerror}"]
    if foreign:
        return [f"the agent has not made {join_some(foreign)} in {boot}. Move that away, or change [boot] directory"]
    if _owner_uid(boot := boot.resolve()) != _user_uid(AGENT_USER):
        run = command("chown", "-Rh", f"{AGENT_USER}:", boot, root=True)
        return [Message(t"the agent cannot write to {boot}, which belongs to another user. Run: {run}")]
    return []


def _find_state_problems(config: Config) -> list[Text]:
    state = StateConfig().directory
    if state.is_symlink():
        target = re.sub(r"[\t\n \\]", lambda found: f"\\{ord(found[0]):03o}", str(state.resolve()))  # fstab(5)
        add = command("printf", "%s\\n", f"{target} {state} none bind 0 0").then(command("/etc/fstab"), ">>")
        run = command("rm", state, root=True).then(command("mkdir", state)).then(add).then(command("mount", state))
        return [
            Message(
                t"the agent cannot start: {state} is a symbolic link, and systemd needs a directory there. Run: {run}"
            )
        ]
    state = config.state.directory
    user = _user_uid(AGENT_USER)
    if mount := find_missing_mount(state):
        return [Message(t"the state directory cannot be used: {mount.problem}")]
    if (uid := saved_uid(state)) not in ("", config.head.uid):
        return [
            f"the uid has changed to {config.head.uid}{config.cite(HEAD_UID)}, but a head must keep its uid. Set "
            f"[head] uid = {uid}. If this machine is a copy of that head, remove all files in {state} instead, and "
            "restart the agent"
        ]
    for directory, names, files in os.walk(state):
        here = Path(directory)
        # The file store may be below. root keeps lost+found of a disk.
        names[:] = [name for name in names if here / name != config.files.root and name != "lost+found"]
        for path in (here / name for name in (*names, *files)):
            if _owner_uid(path) not in (user, None):
                place = path if config.files.root.is_relative_to(state) else state
                run = command("chown", "-Rh", f"{AGENT_USER}:", place, root=True)
                return [Message(t"the agent cannot use {path}, which belongs to another user. Run: {run}")]
    return []


def _owner_uid(path: Path) -> int | None:
    try:
        return path.lstat().st_uid
    except FileNotFoundError:  # The running agent has removed it.
        return None


def _find_store_problems(config: Config, *, with_mode: bool = True) -> list[Text]:
    root = config.files.root
    if problem := sandbox_problem(root):
        return [f"{problem}. Change [files] root"]
    if mount := find_missing_mount(root):
        return [Message(t"the file store cannot be used: {mount.problem}")]
    try:
        status = root.stat()
    except OSError as err:
        return [f"the file store {root} cannot be used: {err.strerror}"]
    if not stat.S_ISDIR(status.st_mode):
        return [f"the file store {root} is not a directory. Change [files] root"]
    user = find_user(AGENT_USER)
    groups = [status.st_gid] if status.st_gid else []  # The agent joins the store's group, unless that is root's.
    if user and os.geteuid() == 0 and (closed := closed_parent(root, user, *groups)):
        return [Message(t"the agent cannot reach {root}: {command('chmod', 'o+x', closed, root=True)}")]
    if user and status.st_uid == user.uid:
        return []
    if status.st_gid == 0:
        run = command("chgrp", AGENT_USER, root, root=True).then(command("chmod", "g+rwxs", root))
        return [Message(t"the agent may not remove files of {root}: {run}")] if with_mode else []
    is_applied = status.st_gid == read_store_group_id()  # Then `unit_groups` checks its name.
    if not status.st_mode & stat.S_IWOTH and not is_applied and find_group_name(status.st_gid) is None:
        cures = advise_on_unnamed_group(status.st_gid)
        return [Message(t"the agent cannot get the group {status.st_gid} of {root}, which has no name. {cures}")]
    is_open = status.st_mode & stat.S_IWGRP and status.st_mode & stat.S_ISGID and not status.st_mode & stat.S_ISVTX
    if with_mode and not is_open:
        return [Message(t"the agent may not remove files of {root}: {command('chmod', 'g+rwxs,-t', root, root=True)}")]
    return []


def _is_unused(root: Path) -> bool:
    return is_root_controlled(root.parent) and _is_empty_root_directory(root.resolve())


def _is_empty_root_directory(root: Path) -> bool:
    """Return whether it is an empty directory that only root can have created."""
    status = root.lstat()
    is_root_directory = stat.S_ISDIR(status.st_mode) and (status.st_uid, status.st_gid) == (0, 0)
    return is_root_controlled(root.parent) and is_root_directory and not set(os.listdir(root)) - {"lost+found"}


def _create_directory(path: Path, mode: int, uid: int, gid: int) -> None:
    """Create a directory, and its parents for root. Raises OSError if another user could replace one of them."""
    for parent in reversed(path.parents):
        parent.mkdir(mode=0o755, exist_ok=True)
        if not is_root_controlled(parent):
            raise PermissionError(1, "other users may write there. Make the directories below it yourself", str(parent))
    path.mkdir(mode=0o700)
    os.chown(path, uid, gid)
    path.chmod(mode)


def is_root_controlled(directory: Path) -> bool:
    """Return whether only root can replace the directory, or a symbolic link or directory on the way to it.

    Raises OSError if it does not exist.
    """
    place = Path("/")
    parts = list(directory.parts[1:])
    links = 0
    while True:
        status = place.lstat()
        if stat.S_ISLNK(status.st_mode):
            links += 1
            if links > _MAX_SYMLINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(directory))
            target = Path(os.readlink(place))
            if target.is_absolute():
                parts[:0] = target.parts[1:]
                place = Path("/")
            else:
                parts[:0] = target.parts
                place = place.parent
        elif status.st_uid != 0 or status.st_mode & (stat.S_IWOTH | stat.S_IWGRP):
            return False
        elif not parts:
            return True
        else:
            part = parts.pop(0)
            place = place.parent if part == ".." else place / part


def _user_uid(user: str) -> int | None:
    account = find_user(user)
    return account.uid if account else None
