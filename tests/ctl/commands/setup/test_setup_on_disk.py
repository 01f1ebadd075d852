"""What `cw-headctl setup` writes, removes, gives away and restarts. Each call runs in a chroot without systemctl."""

import os
import shutil
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from agent.base.host.installation import DATA
from agent.base.text.advice import Message
from agent.config import StateConfig
from agent.config.saved_uid import UID_FILE
from agent.config.system_files import AGENT_UNIT, AGENT_USER, ETCD_UNIT, SERVICE_UNIT, SOCKET_UNIT, restart_command
from agent.ctl.host import pip_files
from agent.ctl.host.storage_directories import is_new_store_with_files
from agent.doctor.finding import THIS_HEAD, Cause, warning
from agent.files.disk.trash_directory import TRASH_NAME
from agent.heads.wire import StopCheck, StopObstacle
from tests.support.ctl.running import ONE, TWO, doctor_report
from tests.support.ctl.scripted_agent import Answers, in_turn, ok, scripted

pytestmark = pytest.mark.uid0

UNIT = pip_files.UNITS / SERVICE_UNIT
AGENT_UID = 1234
WEB_UID = 33
CONFIG = Path("/head-agent.ini")
_PROGRAM = f"""
import itertools, os, subprocess, sys
from argparse import Namespace
from pathlib import Path
# The chroot has no modules for a late import.
import agent.tokens.ssh_keys, argcomplete.shell_integration, encodings.idna, encodings.utf_8_sig, urllib.request
# Nor does it have the file from which argcomplete makes its script.
completion = argcomplete.shellcode(["cw-headctl"])
argcomplete.shell_integration.shellcode = lambda programs: completion
from agent.config import load
from agent.config.editor import set_key
from agent.config.sections import SECTIONS, keys
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.config.apply import apply_config
from agent.ctl.commands.setup import config_draft, install, options as setup
from agent.ctl.display.errors import CliError
from agent.ctl.display.interaction import Display
from agent.ctl.host import pip_setup, storage_directories

def record_commands():
    def run(command, **_):
        line = " ".join(command)
        with open("/commands", "a") as file:
            print(line, file=file)
        if "restart" in command:
            sys.exit(line)
        is_disabled = "is-enabled" in command and not os.path.exists("/enabled/" + command[-1])
        return subprocess.CompletedProcess(command, int(is_disabled), "", "")
    subprocess.run = run

def set_up_until_restart():
    record_commands()
    unset = dict.fromkeys(config_draft.OPTION_KEYS)
    display = Display(assume_yes=True)
    install._set_up(Namespace(yes=True, display=display, config="{CONFIG}", agent=AgentEndpoint("/s"), **unset), [])

def create(**options):
    storage_directories.create_directories(load(Path("{CONFIG}"), dict()), **options)

def remove(**options):
    unset = dict.fromkeys(config_draft.OPTION_KEYS)
    display = Display(assume_yes=options.get("yes", False))
    setup.setup(Namespace(remove=True, display=display, config="{CONFIG}", **unset | options))

def prepare(boot):
    user = Namespace(uid={AGENT_UID}, gid={AGENT_UID})
    storage_directories._prepare_boot_directory(Path(boot), user)

os.chroot(sys.argv[1])
os.chdir("/")
"""


def run_in(root: Path, call: str, imports: str = "") -> str:
    """Return the exception of the call as text, or nothing if it succeeds. `imports` run before the chroot."""
    command = [sys.executable, "-c", imports + _PROGRAM + call, str(root)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    return done.stderr.splitlines()[-1] if done.returncode else ""


def write(root: Path, path: Path, text: str = pip_files._MARK) -> Path:
    file = root / path.relative_to("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def make_directory(path: Path, mode: int = 0o700) -> Path:
    path.mkdir()
    path.chmod(mode)
    return path


def configure(root: Path, store: str = "/store", state: str = "/state", boot: str = "/nodes") -> None:
    """Write the agent's account and a configuration."""
    write(root, Path("/etc/passwd"), f"{AGENT_USER}:x:{AGENT_UID}:{AGENT_UID}::/:/bin/false\n")
    write(root, Path("/etc/group"), f"{AGENT_USER}:x:{AGENT_UID}:\n")
    directories = f"[files]\nroot = {store}\n[state]\ndirectory = {state}\n[boot]\ndirectory = {boot}\n"
    write(root, CONFIG, f"[head]\nuid = {ONE}\n{directories}")


def install_web_server(root: Path) -> None:
    with (root / "etc/passwd").open("a") as file:
        print(f"www-data:x:{WEB_UID}:{WEB_UID}::/:/bin/false", file=file)


def list_admitted(directory: Path) -> list[tuple[int, int]]:
    """Return the users in its ACL, each with its permissions."""
    if "system.posix_acl_access" not in os.listxattr(directory):
        return []
    entries = struct.iter_unpack("<HHi", os.getxattr(directory, "system.posix_acl_access")[4:])
    return [(uid, permissions) for tag, permissions, uid in entries if tag == 0x02]


def promise_mount(root: Path, point: str) -> Path:
    """Make the mount point of a disk that is in fstab, and is not mounted."""
    write(root, Path("/etc/fstab"), f"/dev/sdb {point} xfs defaults 0 0\n")
    write(root, Path("/proc/self/mountinfo"), "2 1 8:1 / / rw - xfs /dev/sda rw\n")
    return make_directory(root / point.removeprefix("/"))


def copy_package_data(root: Path) -> None:
    """Copy what an installation by pip makes its files from."""
    data = root / DATA.relative_to("/")
    shutil.copytree(DATA / "systemd", data / "systemd")
    for suffix in ("sysusers", "sysctl"):
        shutil.copy(DATA / f"{AGENT_UNIT}.{suffix}", data)


@pytest.mark.parametrize(
    ("options", "reason"), [("yes=False", "add --yes"), ("yes=True, store='/srv'", "--remove sets no values")]
)
def test_nothing_is_removed_without_a_clear_consent(tmp_path: Path, options: str, reason: str) -> None:
    unit = write(tmp_path, UNIT)
    assert reason in run_in(tmp_path, f"remove({options})")
    assert unit.exists()


def test_the_agent_of_a_package_is_not_removed(tmp_path: Path) -> None:
    unit = write(tmp_path, UNIT)
    write(tmp_path, Path("/usr/lib/systemd/system", SERVICE_UNIT), "[Unit]\n")
    assert "pip has not installed" in run_in(tmp_path, "remove(yes=True)")
    assert unit.exists()


def test_only_the_files_that_setup_has_written_are_removed(tmp_path: Path) -> None:
    unit = write(tmp_path, UNIT)
    foreign = write(tmp_path, pip_files.SYSCTL, "# The administrator's.\n")
    link = unit.with_suffix(".socket")
    link.symlink_to(UNIT)
    assert run_in(tmp_path, "remove(yes=True)") == ""
    assert (unit.exists(), foreign.exists(), link.is_symlink()) == (False, True, True)


def test_only_an_empty_directory_that_root_controls_is_given_to_the_agent(tmp_path: Path) -> None:
    make_directory(tmp_path / "open", 0o777)
    names = ("empty", "used", "foreign", "open/empty", "target")
    for name in names:
        make_directory(tmp_path / name)
    (tmp_path / "used/file").touch()
    os.chown(tmp_path / "foreign", 77, 77)
    (tmp_path / "open/link").symlink_to("/target")
    call = "for boot in ('/empty', '/used', '/foreign', '/open/empty', '/open/link'): prepare(boot)"
    assert run_in(tmp_path, call) == ""
    assert [name for name in names if (tmp_path / name).stat().st_uid == AGENT_UID] == ["empty"]


@pytest.mark.parametrize(("mode", "owner"), [(0o775, 0), (0o757, 0), (0o755, 77)])
def test_no_directory_is_made_where_another_user_could_replace_it(tmp_path: Path, mode: int, owner: int) -> None:
    os.chown(make_directory(tmp_path / "srv", mode), owner, 0)
    assert "other users may write there" in run_in(tmp_path, "prepare('/srv/boot')")
    assert not (tmp_path / "srv/boot").exists()


@pytest.mark.parametrize(("has_web_server", "admitted"), [(True, [(WEB_UID, 1)]), (False, [])])
def test_a_new_store_admits_only_its_group_and_the_web_server(
    tmp_path: Path, admitted: list[tuple[int, int]], *, has_web_server: bool
) -> None:
    configure(tmp_path)
    if has_web_server:
        install_web_server(tmp_path)
    os.chown(make_directory(tmp_path / "nodes"), AGENT_UID, AGENT_UID)
    assert run_in(tmp_path, "create()") == ""
    assert (tmp_path / "store").stat().st_mode & 0o7777 == 0o2770
    assert list_admitted(tmp_path / "store") == admitted


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("mode", "call", "admitted"),
    [
        (0o2770, "create()", []),
        (0o2770, "create(enables_boot=True)", [(WEB_UID, 1)]),
        (0o2770, "os.rmdir('/nodes'); create()", [(WEB_UID, 1)]),
        (0o2775, "create(enables_boot=True)", []),
    ],
    ids=["upgrade", "setup --boot", "new boot directory", "open store"],
)
def test_an_existing_store_keeps_its_mode_and_no_upgrade_admits_anybody(
    tmp_path: Path, mode: int, call: str, admitted: list[tuple[int, int]]
) -> None:
    configure(tmp_path)
    install_web_server(tmp_path)
    os.chown(make_directory(tmp_path / "nodes"), AGENT_UID, AGENT_UID)
    tmp_path.chmod(0o755)
    store = make_directory(tmp_path / "store", mode)
    os.chown(store, 0, AGENT_UID)
    assert run_in(tmp_path, call) == ""
    assert store.stat().st_mode & 0o7777 == mode
    assert list_admitted(store) == admitted


def test_the_web_server_is_admitted_only_to_a_store_that_root_controls(tmp_path: Path) -> None:
    configure(tmp_path)
    install_web_server(tmp_path)
    make_directory(tmp_path / "open", 0o777)
    names = ("store", "open/store", "target", "victim")
    for name in names:
        make_directory(tmp_path / name)
    (tmp_path / "link").symlink_to("/target")
    (tmp_path / "open/link").symlink_to("/victim")
    (tmp_path / "detour").symlink_to("open/link")
    stores = ("/store", "/open/store", "/link", "/open/link", "/detour")
    assert run_in(tmp_path, f"for store in {stores}: storage_directories._admit_to_store(Path(store))") == ""
    assert [name for name in names if list_admitted(tmp_path / name)] == ["store", "target"]
    assert [name for name in names if (tmp_path / name).stat().st_mode & 0o007] == []


def test_a_store_with_an_acl_is_left_alone(tmp_path: Path) -> None:
    configure(tmp_path)
    install_web_server(tmp_path)
    tmp_path.chmod(0o755)
    store = make_directory(tmp_path / "store")
    # user::rwx, user:77:--x, group::---, mask::--x, other::---, as in linux/posix_acl_xattr.h.
    entries = ((0x01, 7, -1), (0x02, 1, 77), (0x04, 0, -1), (0x10, 1, -1), (0x20, 0, -1))
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.setxattr(store, "system.posix_acl_access", acl)
    (store / "image").touch()
    assert run_in(tmp_path, "create(enables_boot=True)") == ""
    assert list_admitted(store) == [(77, 1)]
    assert not store.stat().st_mode & 0o001


@pytest.mark.release
@pytest.mark.root
@pytest.mark.parametrize(
    "directories",
    [{"store": "/disk/store"}, {"store": "/disk"}, {"state": "/disk/state"}, {"boot": "/disk/nodes"}],
    ids=["below it", "the store", "state", "boot"],
)
def test_the_place_of_a_missing_disk_gets_no_directory_and_no_owner(
    tmp_path: Path, directories: dict[str, str]
) -> None:
    configure(tmp_path, **directories)
    point = promise_mount(tmp_path, "/disk")
    assert run_in(tmp_path, "create()") == ""
    assert (list(point.iterdir()), point.stat().st_gid) == ([], 0)


@pytest.mark.parametrize(("content", "group"), [("lost+found", AGENT_UID), ("images", 0)])
def test_only_an_empty_store_is_given_to_the_agents_group(tmp_path: Path, content: str, group: int) -> None:
    configure(tmp_path)
    tmp_path.chmod(0o755)
    store = make_directory(tmp_path / "store")
    make_directory(store / content)
    assert run_in(tmp_path, "create()") == ""
    assert store.stat().st_gid == group


@pytest.mark.parametrize(
    ("store", "before", "after"),
    [("/store", 0o755, 0o2770), ("/tftpboot", 0o755, 0o2775), ("/tftpboot", 0o700, 0o2770)],
)
def test_an_empty_store_is_closed_unless_a_tftp_server_reads_it(tmp_path, store, before, after):
    configure(tmp_path, store)
    tmp_path.chmod(0o755)
    directory = make_directory(tmp_path / store[1:], before)
    assert run_in(tmp_path, "create()") == ""
    assert directory.stat().st_mode & 0o7777 == after


@pytest.mark.parametrize(("uid", "is_refused"), [(ONE, True), (TWO, False)])
def test_a_head_gets_no_empty_state_directory_in_place_of_its_own(
    tmp_path: Path, uid: str, *, is_refused: bool
) -> None:
    configure(tmp_path)
    write(tmp_path, StateConfig().directory / UID_FILE, uid)
    assert ("keys and records are not there" in run_in(tmp_path, "create()")) == is_refused
    assert (tmp_path / "state").exists() != is_refused


@pytest.mark.release
@pytest.mark.root
def test_existing_directories_stay_as_they_are(tmp_path: Path) -> None:
    configure(tmp_path)
    write(tmp_path, StateConfig().directory / UID_FILE, ONE)
    state = make_directory(tmp_path / "state")
    assert run_in(tmp_path, "create()") == ""
    assert state.stat().st_uid == 0


@pytest.mark.release
@pytest.mark.root
def test_no_boot_directory_is_made_where_the_agent_cannot_see_it(tmp_path: Path) -> None:
    configure(tmp_path, boot="/home/nodes")
    assert run_in(tmp_path, "create()") == ""
    assert not (tmp_path / "home").exists()


def test_an_installation_replaces_its_own_program_and_not_that_of_pip(tmp_path: Path) -> None:
    copy_package_data(tmp_path)
    command, daemon = pip_files.PROGRAMS
    foreign = write(tmp_path, command, "# Made by pip.\n")
    outdated = write(tmp_path, daemon)
    assert run_in(tmp_path, "pip_setup.install()") == ""
    assert foreign.read_text() == "# Made by pip.\n"
    assert "-m agent" in outdated.read_text()


@pytest.mark.parametrize("enabled", [[], [SOCKET_UNIT]])
def test_a_package_takes_over_only_the_files_of_pip_and_enables_nothing_new(tmp_path: Path, enabled: list[str]) -> None:
    unit = write(tmp_path, UNIT)
    foreign = write(tmp_path, pip_files.SYSCTL, "# The administrator's.\n")
    for name in enabled:
        write(tmp_path, Path("/enabled", name))
    assert run_in(tmp_path, "record_commands(); pip_setup.give_way()") == ""
    assert (unit.exists(), foreign.exists()) == (False, True)
    commands = (tmp_path / "commands").read_text().splitlines()
    assert [line.split()[-1] for line in commands if "reenable" in line] == enabled


@pytest.mark.release
def test_a_package_takes_over_nothing_if_pip_has_installed_nothing(tmp_path: Path) -> None:
    """To report a takeover would restart the agent."""
    assert run_in(tmp_path, "record_commands(); assert pip_setup.give_way() == []") == ""
    assert not (tmp_path / "commands").exists()


@pytest.mark.release
@pytest.mark.root
@pytest.mark.parametrize(
    ("unit", "obstacle", "checks"),
    [
        (ETCD_UNIT, StopObstacle.QUORUM, 2),
        (ETCD_UNIT, StopObstacle.NO_QUORUM, 1),
        (SERVICE_UNIT, StopObstacle.QUORUM, 0),
        (ETCD_UNIT, StopObstacle.LAST_SERVICE, 1),
    ],
    ids=["etcd", "repair", "agent", "last service"],
)
def test_only_a_restart_of_etcd_that_would_end_the_quorum_waits(
    tmp_path: Path, unit: str, obstacle: StopObstacle, checks: int
) -> None:
    configure(tmp_path)
    copy_package_data(tmp_path)
    (tmp_path / "run/systemd/system").mkdir(parents=True)
    restart = restart_command([unit])
    pending = warning(
        "configuration", THIS_HEAD, "restart needed", Message.of(restart), cause=Cause.RESTART_NEEDED, command=restart
    )
    route = "GET /head/self/ok-to-stop"
    answers: Answers = {
        "GET /head/doctor": ok(doctor_report(pending)),
        route: in_turn(
            ok(StopCheck(ONE, ok=False, obstacle=obstacle, reason="too few")),
            ok(StopCheck(ONE, ok=True, obstacle=None, reason="enough")),
        ),
    }
    with scripted(tmp_path, answers) as agent:
        assert run_in(tmp_path, "set_up_until_restart()") == f"systemctl restart {unit}"
    assert agent.routes.count(route) == checks


def test_only_a_store_with_files_that_no_agent_has_used_is_an_existing_site(tmp_path: Path) -> None:
    make_directory(tmp_path / "lost+found")
    assert not is_new_store_with_files(tmp_path)
    write(tmp_path, Path("/iso/a.iso"))
    assert is_new_store_with_files(tmp_path)
    make_directory(tmp_path / TRASH_NAME)
    assert not is_new_store_with_files(tmp_path)


@pytest.mark.release
def test_the_mode_of_a_closed_store_can_be_left_to_the_agent_s_finding(tmp_path: Path) -> None:
    configure(tmp_path)
    make_directory(tmp_path / "store", 0o755)
    tmp_path.chmod(0o755)
    problems = f"storage_directories.find_problems(load(Path('{CONFIG}'), dict()), with_store_mode=mode)"
    assert run_in(tmp_path, f"sys.exit(['g+rwxs' in str({problems}) for mode in (True, False)])") == "[True, False]"
