"""A mistake in head-agent.ini ends with its correction. The commands run in a chroot without systemd."""

import socket
import subprocess
from pathlib import Path

import pytest

from agent.config import CONFIG_PATH, StateConfig
from agent.config.auto_file import AUTO_BACKUP, AUTO_PATH
from agent.config.saved_uid import UID_FILE
from tests.ctl.commands.setup.test_setup_on_disk import configure, copy_package_data, run_in, write
from tests.support.ctl.running import ONE, TWO

pytestmark = [pytest.mark.root, pytest.mark.programs("ssh-keygen"), pytest.mark.release]

PRELUDE = f"""
record_commands()
SITE = "[files]\\nroot = /store\\n"
OTHER_VALUES = SITE + "[etcd]\\nclient_port = 2379\\n[auth]\\nssh_key = /other\\n"
PATH = Path("{CONFIG_PATH}")

def run(command, text):
    PATH.write_text(text, errors="surrogateescape")
    options = dict.fromkeys(config_draft.OPTION_KEYS) | dict(display=Display(assume_yes=True), yes=True)
    return command(Namespace(dev_directory=None, config=str(PATH), agent=AgentEndpoint("/s"), **options))

def play(command, text):
    try:
        return run(command, text)
    except CliError:
        return None

def set_up(arguments):
    return install._set_up(arguments, [])

def state():
    files = dict((path, path.read_text()) for path in Path("/etc").rglob("*") if path.is_file())
    return load(PATH, dict()), files

def check_undone(what):
    PATH.write_text(SITE)
    assert load(PATH, dict()) == before[0], what
    assert play(set_up, SITE) and state() == before, what

COMMANDS = (set_up, apply_config)
run(set_up, SITE)
before = state()
"""


@pytest.fixture
def root(tmp_path):
    """A head that has run, and has all three values in head-agent.auto.ini."""
    tmp_path.chmod(0o755)
    configure(tmp_path)
    copy_package_data(tmp_path)
    for name, passphrase in (("key", ""), ("other", ""), ("locked", "passphrase")):
        subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", passphrase, "-f", tmp_path / name], check=True)
    (tmp_path / "cut").write_text((tmp_path / "key").read_text()[:200])
    write(tmp_path, StateConfig().directory / UID_FILE, ONE)
    write(tmp_path, AUTO_PATH, f"[head]\nuid = {ONE}\n[auth]\nssh_key = /key\n[etcd]\nclient_port = 22391\n")
    return tmp_path


def test_a_refused_value_of_any_key_leaves_nothing_behind(root):
    """The values are refused by the parser, by the check for units, or only when a directory is made."""
    program = """
refused = set()
for section in SECTIONS:
    for key, spec in keys(section).items():
        values = ["\\udcff", "-1x?"]
        if isinstance(spec.default, Path) or section == "boot":
            values += ["/odd\\\\", "/key/below", "/new/" + section + key]
        for value, command in itertools.product(values, COMMANDS):
            text = set_key(OTHER_VALUES, section, key, "VALUE").replace("VALUE", value)
            if play(command, text) is None:
                refused.add((section, key))
                check_undone((section, key, value))
            else:
                for path, content in before[1].items():
                    path.write_text(content)
assert len(refused) == sum(len(keys(section)) for section in SECTIONS)
"""
    assert run_in(root, PRELUDE + program) == ""


def test_a_value_with_which_the_head_cannot_work_is_not_remembered(root):
    mistakes = [f"[head]\nuid = {TWO}", *(f"[auth]\nssh_key = /{key}" for key in ("key.pub", "locked", "cut", "none"))]
    program = f"""
for mistake, command in itertools.product({mistakes!r}, COMMANDS):
    assert play(command, SITE + mistake)
    check_undone(mistake)
"""
    assert run_in(root, PRELUDE + program) == ""


def test_a_command_that_fails_after_it_wrote_a_drop_in_remembers_nothing(root):
    program = """
blocked = Path("/etc/systemd/system/clusterware-head-agent-etcd.service.d/50-config.conf")
for command in COMMANDS:
    blocked.unlink()
    blocked.mkdir()
    assert play(command, OTHER_VALUES) is None
    blocked.rmdir()
    check_undone(command)
"""
    assert run_in(root, PRELUDE + program) == ""


def test_working_values_stay_and_a_repeated_command_changes_nothing(root):
    write(root, StateConfig().directory / "etcd.yaml", '{"listen-client-urls": "https://head:22391"}')
    program = "assert [play(apply_config, OTHER_VALUES).changed for _ in range(2)] == [True, False]"
    assert run_in(root, PRELUDE + program) == ""
    for path in (AUTO_PATH, AUTO_BACKUP):
        lines = (root / path.relative_to("/")).read_text().splitlines()
        assert {"client_port = 2379", "ssh_key = /other"} <= set(lines)


def test_the_backup_counts_only_on_a_head_that_has_run(root):
    program = f"""
os.unlink("{AUTO_PATH}")
assert load(PATH, dict()) == before[0]
os.unlink("{StateConfig().directory / UID_FILE}")
assert play(set_up, SITE)
assert load(PATH, dict()).head.uid != "{ONE}"
"""
    assert run_in(root, PRELUDE + program) == ""


def test_a_value_from_the_backup_has_the_backup_as_its_origin(root):
    program = f"""
os.unlink("{AUTO_PATH}")
origins = load(PATH, dict()).origins
assert [origins[key] for key in ("head.uid", "auth.ssh_key", "etcd.client_port")] == ["{AUTO_BACKUP}"] * 3
"""
    assert run_in(root, PRELUDE + program) == ""


@pytest.mark.parametrize("has_file", [False, True])
def test_a_clone_without_the_file_ignores_the_backup_until_it_is_rewritten(root, has_file):
    """The rewritten backup has the same text as that of the image."""
    state = StateConfig().directory
    program = f"""
def start():
    config = load(PATH, dict())
    addresses = HeadAddresses((), ("192.0.2.1",), config.api.listen)
    IdentityFiles(config.state.directory, config.head.uid, lambda: addresses).load_or_issue(datetime.now(UTC))
    return config.etcd.client_port

os.unlink("{state / UID_FILE}")
PATH.write_text(SITE + "[head]\\nuid = {ONE}\\n")
if {has_file}:
    assert start() == 22391
else:
    os.unlink("{AUTO_PATH}")
    assert [start(), start()] == [52391, 52391]
    check_no_unknown_state(Path("{state}"))
    run(set_up, PATH.read_text() + "[auth]\\nssh_key = /key\\n[etcd]\\nclient_port = 22391\\n")
    PATH.write_text(SITE)
os.unlink("{AUTO_PATH}")
assert start() == 22391
"""
    imports = """
from datetime import UTC, datetime
import cryptography.hazmat.backends.openssl.backend
from agent.cluster.state.unknown_state import check_no_unknown_state
from agent.tls.identity_files import HeadAddresses, IdentityFiles
"""
    assert run_in(root, PRELUDE + program, imports) == ""


@pytest.mark.parametrize("key", ["client_port", "peer_port"])
def test_a_port_of_another_program_is_refused_before_anything_is_written(root, key):
    write(root, StateConfig().directory / "etcd.yaml", '{"listen-client-urls": "https://127.0.0.1:22391"}')
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        write(root, Path("/proc/net/tcp"), Path("/proc/net/tcp").read_text())
    program = f"""
text = SITE + "[etcd]\\n{key} = {port}\\n"
for command in (*COMMANDS, check_config):
    assert play(command, text) is None
    PATH.write_text(SITE)
    assert state() == before
run(set_up, text)
"""
    error = run_in(root, PRELUDE + program, "from agent.ctl.commands.config.check import check_config")
    assert f"{CONFIG_PATH}:4: [etcd] {key}: another program uses port {port}" in error


def test_a_port_that_was_applied_is_not_refused_when_another_program_takes_it(root):
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        ports = f"[etcd]\nclient_port = {first.getsockname()[1]}\npeer_port = {second.getsockname()[1]}\n"
        write(root, Path("/proc/net/tcp"), Path("/proc/net/tcp").read_text())
    program = f"""
run(apply_config, SITE + {ports!r})  # In an image, the listeners are those of another machine.
os.makedirs("/run/systemd/system")
check_port_changes(load(PATH, dict()), PATH)
"""
    assert run_in(root, PRELUDE + program, "from agent.config.etcd_ports import check_port_changes") == ""


def test_a_linked_store_is_resolved_only_for_selinux(root):
    program = """
os.rename("/store", "/disk")
os.symlink("/disk", "/store")
os.mkdir("/etc/selinux")
for mode, path in (("enforcing", "/disk"), ("disabled", "/store")):
    Path("/etc/selinux/config").write_text("SELINUX=" + mode)
    assert not find_differences(load(PATH, dict()))
    run(apply_config, SITE)
    assert f"ReadWritePaths=-{path}" in SERVICE_DROP_IN.read_text().splitlines()
"""
    imports = """
from agent.config.system_files import SERVICE_DROP_IN
from agent.ctl.host.applied_config import find_differences
"""
    assert run_in(root, PRELUDE + program, imports) == ""
