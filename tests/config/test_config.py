"""The configuration: typed values, and one clear line for each error."""

import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config import CheckConfig, Config, ConfigError, LiveConfig, load, reload
from agent.config.sections import REPEATED, SECTIONS, keys
from agent.config.template import template
from agent.config.values import LISTEN_ADDRESSES, UNIT_PATTERNS, duration, size

UID = "0123456789abcdef0123456789abcdef"
SHIPPED = Path(__file__).parents[2] / "etc" / "head-agent.ini"


def written(tmp_path: Path, text: str) -> Path:
    path = tmp_path / "head-agent.ini"
    path.write_text(text)
    return path


def refused(tmp_path: Path, text: str) -> str:
    with pytest.raises(ConfigError) as caught:
        load(written(tmp_path, text), {})
    return str(caught.value).replace(str(tmp_path) + "/", "")


def test_the_shipped_file_matches_the_code() -> None:
    assert SHIPPED.read_text() == "\n".join(template()) + "\n"


def test_the_shipped_file_shows_the_defaults(tmp_path: Path) -> None:
    lines = [line[1:] if re.match(r"#(\w|\[)", line) else line for line in template()]
    text = "\n".join(lines).replace("\nuid =", f"\nuid = {UID}").replace("\ntcp =", "\ntcp = localhost:1")
    plain_text = f"[head]\nuid={UID}\n[check NAME]\ntcp = localhost:1\n"
    shown, plain = load(written(tmp_path, text), {}), load(written(tmp_path, plain_text), {})
    assert shown == plain
    assert all(f"\n#{name} =" in SHIPPED.read_text() for section in SECTIONS | REPEATED for name in keys(section))


def test_checks_are_named_by_their_service(tmp_path: Path) -> None:
    text = "[check httpd.service]\nhttp = https://localhost/\nca = /a.pem\n[check a@1]\ntcp = [::1]:1\n"
    assert load(written(tmp_path, f"[head]\nuid={UID}\n{text}"), {}).checks == {
        "httpd": CheckConfig(http="https://localhost/", ca=Path("/a.pem")),
        "a@1": CheckConfig(tcp="[::1]:1"),
    }


def test_values_are_typed_and_have_units(tmp_path: Path) -> None:
    config = load(
        written(
            tmp_path,
            f"[head]\nuid = {UID}\n[files]\nmin_age = 2h\ntrash_watermark = 90%\n[api]\nmax_body = 2M\n"
            "listen = 10.0.0.1:52390, [::1]:1\n[services]\nheal = no\npatterns = a.service b@*.service\n",
        ),
        {},
    )
    assert config.files.min_age == 7200.0
    assert config.files.trash_watermark == 90
    assert config.api.max_body == 2 * 1024 * 1024
    assert config.api.listen == ("10.0.0.1:52390", "[::1]:1")
    assert config.services.heal is False
    assert config.services.patterns == ("a.service", "b@*.service")


@pytest.mark.parametrize(
    "text", ["[files]{}\n  root = /srv/store\n  min_age = 2h\n", "[files]{}\nroot=/srv/store\n\n min_age=2h\n"]
)
@pytest.mark.parametrize("comment", ["", "  # the store", " ; the store"])
def test_keys_can_be_indented_and_headers_have_comments(tmp_path: Path, text: str, comment: str) -> None:
    config = load(written(tmp_path, f"[head]\nuid = {UID}\n{text.format(comment)}"), {})
    assert (config.files.root, config.files.min_age) == (Path("/srv/store"), 7200.0)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("[head]\nuid = XYZ\n", ["head-agent.ini:2:", "[head] uid", "'XYZ'", "32 lower-case letters and digits"]),
        ("[head]\n\nuidd = x\n", ["head-agent.ini:3:", "uidd", "must be one of uid, base_ini"]),
        ("[hosts]\n", ["head-agent.ini:1:", "[hosts] is not a section", "head, api"]),
        ("uid = x\n", ["head-agent.ini:1:", "comes before any section"]),
        ("[log]\nlevel = info\n[log]\nlevel = debug\n", ["head-agent.ini:4:", "appears twice", "line 2"]),
        ("[head]\nroot = /a\n", ["head-agent.ini:2:", "it belongs in [files]"]),
        ("[head]\nnonsense\n", ["head-agent.ini:2:", "is not `key = value`"]),
        ("[files]\nmin_age = soon\n", ["head-agent.ini:2:", "[files] min_age", "'soon'", "duration such as 30s"]),
        ("[files]\nmin_age = 0s\n", ["[files] min_age", "between 1s"]),
        ("[files]\nroot = store\n", ["[files] root", "an absolute path"]),
        ("[files]\nroot = /a/../b\n", ["[files] root", "an absolute path"]),
        ("[api]\nlisten = localhost:80\n", ["[api] listen", "such as [::]:52390"]),
        ("[api]\nlisten = ::1:80\n", ["[api] listen"]),
        ("[api]\nlisten = 10.0.0.1:99999\n", ["[api] listen"]),
        ("[api]\nlisten = [::1:80\n", ["[api] listen"]),
        ("[files]\nroot = /srv\n  /store\n", ["head-agent.ini:2:", "[files] root", "an absolute path"]),
        ("[services]\nheal = maybe\n", ["[services] heal", "yes or no"]),
        ("[services]\npatterns =\n", ["[services] patterns"]),
        ("[services]\npatterns = a|b\n", ["[services] patterns"]),
        ("[access]\naddresses = some\n", ["[access] addresses", "none, read, all"]),
        ("[check]\ntcp = a:1\n", ["head-agent.ini:1:", "[check] NAME", "the name of one service"]),
        ("[check a*]\ntcp = a:1\n", ["head-agent.ini:1:", "[check a*] NAME", "'a*'"]),
        ("[check a]\n\ntcp = a\n", ["head-agent.ini:3:", "[check a] tcp", "a host with a port"]),
        ("[check a]\nhttp = ftp://a\n", ["head-agent.ini:2:", "[check a] http", "such as http://localhost:8080"]),
        ("[check a]\nhttp = http://u:p@a/\n", ["[check a] http", "'http://...@a/'"]),
        ("[check a]\ncommand = ls\n", ["head-agent.ini:2:", "command", "must be one of tcp, http"]),
        ("\n[check a]\nrestart = yes\n", ["head-agent.ini:2:", "nothing to check"]),
        ("[check a]\ntcp = a:1\nhttp = http://a\n", ["head-agent.ini:1:", "both tcp and http"]),
        ("[check a]\nhttp = http://a\nca = /b\n", ["head-agent.ini:1:", "without an https URL"]),
        ("[check a]\ntcp = a:1\n[check a.service]\ntcp = a:2\n", ["head-agent.ini:4:", "appears twice"]),
        ("[files]\nplatform_url = http://head1/api/v1\n", ["platform_url", "http:// only for localhost"]),
        ("[files]\nplatform_url = http://127.0.0.1.example/api\n", ["platform_url"]),
        ("[files]\nplatform_url = https://head1/api?x=1\n", ["platform_url"]),
    ],
)
def test_an_error_names_file_line_key_and_allowed_values(tmp_path: Path, text: str, words: list[str]) -> None:
    message = refused(tmp_path, text)
    assert "\n" not in message
    for word in words:
        assert word in message


@pytest.mark.parametrize(
    ("text", "refusal"),
    [
        ("[files]\nroot = /var/lib/clusterware-head-agent\n", "root: /var/lib/clusterware-head-agent contains"),
        ("[files]\nroot = /var/lib\n", "keys and database (/var/lib/clusterware-head-agent)"),
        ("[files]\nroot = /srv\n[state]\ndirectory = /srv/state\n", "keys and database (/srv/state)"),
        ("[files]\nroot = /var/lib/clusterware-head-agent/images\n", ""),
        ("[files]\nroot = /var/lib/clusterware\n", ""),
    ],
)
def test_a_store_with_the_agents_own_files_is_refused(tmp_path: Path, text: str, refusal: str) -> None:
    text = f"[head]\nuid = {UID}\n{text}"
    if refusal:
        assert refusal in refused(tmp_path, text)
    else:
        load(written(tmp_path, text), {})


@pytest.mark.parametrize(
    ("text", "refusal"),
    [
        ("interval = 10s\n", "10 s is not less than suspect (3 s)"),
        ("interval = 3s\n", "Change suspect and timeout first, on all heads"),
        ("interval = 10s\nsuspect = 30s\ntimeout = 60s\n", ""),
        ("interval = 2s\n", ""),
    ],
)
def test_a_heartbeat_interval_above_the_suspect_time_is_refused(tmp_path: Path, text: str, refusal: str) -> None:
    text = f"[head]\nuid = {UID}\n[heartbeat]\n{text}"
    if refusal:
        assert refusal in refused(tmp_path, text)
    else:
        load(written(tmp_path, text), {})


def test_a_password_in_a_url_is_refused_and_not_repeated(tmp_path: Path) -> None:
    output = refused(tmp_path, f"[head]\nuid = {UID}\n[etcd]\nendpoints = https://root:hu@sh@10.0.0.1:2379\n")

    assert "'https://...@10.0.0.1:2379' is not allowed" in output
    assert "sh@" not in output


def test_a_missing_uid_names_both_files(tmp_path: Path) -> None:
    message = refused(tmp_path, "[head]\nbase_ini = /nowhere/base.ini\n")
    assert "[head] uid" in message
    assert "/nowhere/base.ini (which cannot be read: No such file or directory) has no head.uid" in message


def test_a_missing_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="does not exist"):
        load(tmp_path / "none.ini", {})


def test_a_binary_file_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "x.ini"
    path.write_bytes(b"\xff\xfe\x00[head]")
    with pytest.raises(ConfigError, match="must be UTF-8"):
        load(path, {})


@pytest.mark.parametrize("header", ["", "[DEFAULT]\n", "[app:main]\n"])
def test_base_ini_gives_uid_storage_and_peer_url_with_or_without_headers(tmp_path: Path, header: str) -> None:
    base = tmp_path / "base.ini"
    base.write_text(
        f"# base\n{header}head.uid = {UID}\ndatabase.admin_pass = %secret%(x)s\n"
        "storage.path = /srv/store\netcd.peer_url = https://root:secret@10.0.0.1:52380\n"
    )
    config = load(written(tmp_path, f"[head]\nbase_ini = {base}\n"), {})
    assert config.head.uid == UID
    assert config.files.root == Path("/srv/store")
    assert config.peer_url == "https://10.0.0.1:52380"
    assert "secret" not in repr(config)


def test_a_file_with_a_byte_order_mark_is_read(tmp_path: Path) -> None:
    path = tmp_path / "head-agent.ini"
    path.write_bytes(f"[head]\r\nuid = {UID}\r\n".encode("utf-8-sig"))
    assert load(path, {}).head.uid == UID


def test_head_agent_ini_takes_precedence_over_base_ini(tmp_path: Path) -> None:
    base = tmp_path / "base.ini"
    base.write_text(f"head.uid = {'f' * 32}\nnode.id = {UID}\nstorage.path = /a\n")
    config = load(written(tmp_path, f"[head]\nbase_ini = {base}\nbase_ini_uid_key = node.id\n[files]\nroot = /b\n"), {})
    assert (config.head.uid, config.files.root) == (UID, Path("/b"))


@pytest.mark.parametrize(
    ("base", "own", "expected"),
    [
        ("storage.path = /srv/store", "", True),
        ("storage.path = /srv/store", "root = /srv/store/", True),
        ("storage.path = /srv/store", "root = /srv/other", False),
        ("", "", True),
        ("", "root = /srv/other", False),
        (None, "", False),
    ],
)
def test_the_platforms_store_is_recognised(tmp_path: Path, base: str | None, own: str, *, expected: bool) -> None:
    """Where base.ini names no store, the platform uses the same default as the agent."""
    path = tmp_path / "base.ini"
    if base is not None:
        path.write_text(f"{base}\n")
    live = LiveConfig(load(written(tmp_path, f"[head]\nuid = {UID}\nbase_ini = {path}\n[files]\n{own}\n"), {}))
    assert live.config.store_from_platform is expected
    reload(live, written(tmp_path, f"[head]\nuid = {UID}\nbase_ini = {path}\n[files]\nroot = /srv/new\n"), {})
    assert live.config.store_from_platform is expected  # as files.root, until a restart


def test_the_platforms_api_can_be_set_by_a_reload(tmp_path: Path) -> None:
    live = LiveConfig(load(written(tmp_path, f"[head]\nuid = {UID}\n"), {}))
    text = "platform_url = https://head1/api/v1\nkeep = rescue*, compute-2026*\nrecords_complete = yes\n"
    _, later = reload(live, written(tmp_path, f"[head]\nuid = {UID}\n[files]\n{text}"), {})
    files = live.config.files
    assert (later, files.platform_url, files.records_complete) == ([], "https://head1/api/v1", True)
    assert files.keep == ("rescue*", "compute-2026*")


def test_a_credential_takes_precedence_over_base_ini(tmp_path: Path) -> None:
    credentials = tmp_path / "credentials"
    credentials.mkdir()
    (credentials / "base.ini").write_text(f"head.uid = {UID}\n")
    base = tmp_path / "base.ini"
    base.write_text(f"head.uid = {'f' * 32}\n")
    config = load(written(tmp_path, f"[head]\nbase_ini = {base}\n"), {"CREDENTIALS_DIRECTORY": str(credentials)})
    assert config.head.uid == UID


def test_an_invalid_uid_in_base_ini_names_the_file(tmp_path: Path) -> None:
    base = tmp_path / "base.ini"
    base.write_text("head.uid = short\n")
    message = refused(tmp_path, f"[head]\nbase_ini = {base}\n")
    assert "base.ini" in message
    assert "head.uid" in message


def test_a_reload_names_the_keys_that_need_a_restart(tmp_path: Path) -> None:
    path = written(tmp_path, f"[head]\nuid = {UID}\n")
    live = LiveConfig(load(path, {}))
    path.write_text(f"[head]\nuid = {UID}\n[files]\nroot = /other\nmin_age = 5min\n[log]\nlevel = debug\n")
    changed, later = reload(live, path, {})
    assert (changed, later) == (["files.min_age", "log.level"], ["files.root"])
    assert live.config.files.min_age == 300.0
    assert live.config.files.root == Config().files.root
    assert live.config.log.level == "debug"


def test_a_reload_changes_the_health_checks(tmp_path: Path) -> None:
    head = f"[head]\nuid = {UID}\n"
    path = written(tmp_path, f"{head}[check a]\ntcp = a:1\n[check b]\ntcp = b:1\n[check same]\ntcp = s:1\n")
    live = LiveConfig(load(path, {}))
    path.write_text(f"{head}[check b]\ntcp = b:2\n[check c]\ntcp = c:1\n[check same]\ntcp = s:1\n")
    assert reload(live, path, {}) == (["check a", "check b", "check c"], [])
    assert live.config.checks == {
        name: CheckConfig(tcp=tcp) for name, tcp in (("b", "b:2"), ("c", "c:1"), ("same", "s:1"))
    }


def test_a_reload_of_an_invalid_file_changes_nothing(tmp_path: Path) -> None:
    path = written(tmp_path, f"[head]\nuid = {UID}\n")
    live = LiveConfig(load(path, {}))
    before = live.config
    path.write_text(f"[head]\nuid = {UID}\n[files]\nmin_age = 1min\nmin_agee = 2\n")
    with pytest.raises(ConfigError):
        reload(live, path, {})
    assert live.config == before


@given(st.integers(1, 10**8))
def test_durations_read_back_as_written(seconds: int) -> None:
    kind = duration()
    assert kind.parse(kind.format(float(seconds))) == seconds


@given(st.integers(1024, 2**40))
def test_sizes_read_back_as_written(amount: int) -> None:
    kind = size(1024, 2**40)
    assert kind.parse(kind.format(amount)) == amount


@given(st.text(max_size=40))
def test_parsers_raise_only_value_error(text: str) -> None:
    for kind in (duration(), size(1, 2**40), LISTEN_ADDRESSES, UNIT_PATTERNS):
        try:
            kind.parse(text)
        except ValueError:
            continue
