"""A mistake in head-agent.ini ends with its correction. The commands run in a chroot without systemd."""

import subprocess

import pytest

from agent.config import CONFIG_PATH, StateConfig
from agent.config.auto_file import AUTO_BACKUP, AUTO_PATH
from agent.config.loader import UID_FILE
from tests.ctl.test_setup_on_disk import configure, copy_package_data, run_in, write
from tests.support.ctl.running import ONE, TWO

pytestmark = [pytest.mark.root, pytest.mark.programs("ssh-keygen")]

PRELUDE = f"""
record_commands()
SITE = "[files]\\nroot = /store\\n"
OTHER_VALUES = SITE + "[etcd]\\nclient_port = 2379\\n[auth]\\nssh_key = /other\\n"
PATH = Path("{CONFIG_PATH}")

def run(command, text):
    PATH.write_text(text, errors="surrogateescape")
    options = dict.fromkeys(config_draft.OPTION_KEYS) | dict(display=Display(assume_yes=True), yes=True)
    return command(Namespace(config=str(PATH), agent=AgentEndpoint("/s"), **options))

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
