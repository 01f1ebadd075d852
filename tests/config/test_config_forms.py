"""head-agent.ini and the platform's base.ini, as people write them."""

import contextlib
from pathlib import Path

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from agent.base.text.forms import FormError
from agent.config import ConfigError, LiveConfig, load, reload
from agent.config.base_ini import BaseIni
from agent.config.editor import set_key
from agent.config.sections import SECTIONS, keys
from agent.files.platform.objects import references_unknown_reason
from tests.support.examples import scale_examples

UID = "3f2a9c0e5b7d4e1f8a6b2c4d9e0f1a3b"
HEAD = f"[head]\nuid = {UID}\nbase_ini = /nowhere/base.ini\n"
APP = f"[app:main]\nuse = egg:clusterware\nlog.dir = %(here)s/../logs\npass = 100%\nhead.uid = {UID}\n"


def loaded(text):
    return load(Path("/head-agent.ini"), {}, HEAD + text)


@pytest.mark.parametrize(
    ("written", "clean"),
    [
        (f"[ HEAD ]\nUID = '{UID.upper()}'  # this head", ""),
        ("[head]\nuid = 3f2a9c0e-5b7d-4e1f-8a6b-2c4d9e0f1a3b ; from uuidgen", ""),
        ('[Files]\nRoot: "/srv/Store"# images', "[files]\nroot = /srv/Store"),
        ("[files]\nroot = \u201c/srv/store/\u201d", "[files]\nroot = /srv/store"),
        ("[files]\nmin-age = 1h 30min\n[log]\n[files]\nkeep = a", "[files]\nmin_age = 5400\nkeep = a"),
        ("[files]\nkeep = a\n  min_age = 2h", "[files]\nkeep = a\nmin_age = 2h"),
        ("[files]\nkeep = a\nkeep = b", "[files]\nkeep = a, b"),
        ("[log]\nlevel = 'DEBUG'\n\ufeff[services]\nheal = 0", "[log]\nlevel = debug\n[services]\nheal = no"),
        ("[api]\nmax_body = 1.5M\nurl = HTTPS://h:1/\nkey = # none", "[api]\nmax_body = 1536K\nurl = https://h:1"),
        ("[etcd]\nendpoints = https://a:1/; https://b:1/", "[etcd]\nendpoints = https://a:1, https://b:1"),
        ('[Check "Httpd"]\nTCP = a:1', "[check Httpd]\ntcp = a:1"),
        ("[api]\nnames = a.example.net., [FD00::0:1]", "[api]\nnames = a.example.net, fd00::1"),
        *(
            (f"[services]\npatterns = {value}", "[services]\npatterns = httpd, svc[12]")
            for value in (
                "[httpd, svc[12]]",
                '["httpd", "svc[12]"]',
                '"httpd, svc[12]"',
                "'httpd' 'svc[12]'",
                "httpd; svc[12]; httpd;",
                "httpd, svc[12] ; ours",
                "httpd, \\\nsvc[12]",
                "\n  httpd  # the web\n  # not chronyd\n  svc[12]",
            )
        ),
    ],
)
def test_an_ordinary_form_gives_the_same_as_the_clean_one(written, clean):
    assert loaded(written) == loaded(clean)


@pytest.mark.parametrize(
    ("written", "root"), [("/srv/a#b;c", "/srv/a#b;c"), ('"/srv/a #b" # c', "/srv/a #b"), ("/bob's # a'", "/bob's")]
)
def test_a_comment_begins_a_word_outside_quotes(written, root):
    assert loaded(f"[files]\nroot = {written}").files.root == Path(root)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("[files]\nmin_age = 5M", "minutes or months"),
        ("[files]\nroot = /srv/gr\udcfcn", "is not UTF-8"),
        ("[services]\npatterns = httpd ; chronyd", "a comment or a part of the list"),
        ("[services]\npatterns = httpd, chronyd ; clusterware*", "a comment or a part of the list"),
        ("[services]\npatterns = httpd ; chronyd.service telegraf.service", "a comment or a part of the list"),
        ("[api]\nnames = a.example.net, b.example.net ; 10.77.0.12", "a comment or a part of the list"),
        ("[services]\npatterns = svc[a-Z]", "the range a-Z runs backwards"),
        ("[services]\npatterns = svc[[:digit:]]", "a bracket must"),
        ("[services]\npatterns = svc[", "a bracket must"),
        ("[api]\nnames = 10.77.0.256", "host names or IP addresses"),
        ("[api]\nurl = https://head1:99999", "a URL with a port"),
        ("[heads]\nnetwork = 10.1.0.0/99", "a network such as"),
    ],
)
def test_a_value_that_is_ambiguous_or_of_no_use_is_refused_with_its_line(text, cause):
    with pytest.raises(ConfigError, match=f"^/head-agent.ini:5: .*{cause}"):
        loaded(text)


@pytest.mark.parametrize("encoding", ["latin-1", "utf-8-sig"])
def test_comments_can_have_another_encoding(tmp_path, encoding):
    path = tmp_path / "head-agent.ini"
    path.write_bytes(f"# J\u00fcrgen\x85\r\n{HEAD}[files]\r\nmin_age = 2h # f\u00fcr\r\n".encode(encoding))
    config = load(path, {})
    assert (config.files.min_age, config.origins["files.min_age"]) == (7200, f"{path}:6")


@pytest.mark.parametrize("name", ["head-agent.ini", "base.ini"])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be"])
def test_a_file_in_utf_16_is_refused_even_if_it_begins_with_a_comment(tmp_path, name, encoding):
    path = tmp_path / "head-agent.ini"
    path.write_text(f"[head]\nuid = {'a' * 32}\nbase_ini = {tmp_path}/base.ini\n")
    (tmp_path / name).write_text("# A comment", encoding)
    with pytest.raises(ConfigError, match=f"^{tmp_path / name}: .*must be UTF-8"):
        load(path, {})


def test_base_ini_can_have_a_byte_order_mark_and_crlf(tmp_path):
    config = with_base(tmp_path, f"\ufeff{APP}storage.path = /srv/store\n".replace("\n", "\r\n"))
    assert config.files.root == Path("/srv/store")


def with_base(tmp_path, base, own=""):
    path = tmp_path / "base.ini"
    path.write_text(base.replace("UP", "/.." * len(tmp_path.parts)))
    return load(Path("/head-agent.ini"), {}, f"[head]\nbase_ini = {path}\n{own}")


@pytest.mark.parametrize(
    "base",
    [
        f"{APP}storage.path = /srv/store  # images",
        f'{APP}storage.path = "/srv/store/" ; images',
        f"{APP}storage.path = /srv/store\n[DEFAULT]\nstorage.path = /srv/old",
        f"{APP}storage.path = /srv/store\n[filter:cache]\nstorage.path = /srv/cache",
        f"{APP}storage.path = /srv/store\n[app:test]\nstorage.path = /srv/test",
        f"{APP}storage.path = /srv/store\nnote = once it was\n  storage.path = /srv/old",
        f"{APP}storage.path = %(here)sUP/srv/store",
        f"{APP}storage.path =\n    /srv/store",
        f"{APP}set storage.path = /srv/store",
        f"{APP}get storage.path = top\n[DEFAULT]\ntop = /srv/store",
        f"{APP}a line of prose\nstorage.path = /srv/store",
        f"[DEFAULT]\ntop = '/srv'  # the disk\n{APP}storage.path = %(top)s/store",
        f"[DEFAULT]\nstorage.path = /srv/store\n{APP}",
        f"[clusterware]\nhead.uid = {UID}  # head1\nstorage.path = /srv/store",
        f"[pipeline:main]\npipeline = log cw\n{APP.replace('main', 'cw')}storage.path = /srv/store\n"
        "[app:x]\nstorage.path = /x",
        f"[DEFAULT]\nstorage.path = /srv/old\n{APP.replace('main', 'cw')}storage.path = /srv/store",
        f"[clusterware]\nhead.uid = {UID}\nstorage.path = /srv/store\n[DEFAULT]\nstorage.path = /srv/old",
        f"[composite:main]\nuse = egg:Paste#urlmap\n/ = cw\n{APP.replace('main', 'cw')}storage.path = /srv/store\n"
        "[app:x]\nstorage.path = /x\n[DEFAULT]\nstorage.path = /srv/old",
    ],
)
def test_base_ini_is_read_as_the_platform_reads_it(tmp_path, base):
    config = with_base(tmp_path, base)
    assert (config.head.uid, config.files.root, config.store_from_platform) == (UID, Path("/srv/store"), True)
    assert with_base(tmp_path, base, "[files]\nroot = /srv/store").store_from_platform
    assert with_base(tmp_path, base, "[files]\nroot = /data").store_from_platform == ("prose" in base)


@pytest.mark.parametrize(
    "line",
    [
        "storage.path = %(unknown)s/store",
        "storage.path = ${TOP}/store",
        "storage.path = /srv/$NAME",
        "storage.path = store",
        "storage.path = /srv/other#the old one",
        "storage.path = /srv\n  /store",
        "storage.path /srv/store",
        "storage.dir = /srv/store",
        "[app:base]\nuse = config:site.ini",
        "storage.path = /srv/store\nstorage.path = /srv/new",
        "use = config:site.ini\n[DEFAULT]\nstorage.path = /srv/old",
        "storage.path = /srv/store // images",
        "storage.path = /srv/store, /srv/more",
        "storage.path = /srv/store\\",
    ],
)
def test_in_doubt_the_store_is_the_platforms(tmp_path, line):
    assert with_base(tmp_path, f"{APP}{line}\n", "[files]\nroot = /srv/store").store_from_platform


def test_the_refusal_to_list_unused_files_names_the_doubt(tmp_path):
    config = with_base(tmp_path, f"{APP}storage.path /srv/other\n", "[files]\nroot = /srv/store")
    assert f"{tmp_path}/base.ini (line 6 is not `key = value`)" in str(references_unknown_reason(config))


def test_a_base_ini_that_cannot_be_read_makes_the_store_the_platforms(tmp_path):
    text = f"[head]\nuid = {UID}\nbase_ini = {tmp_path}\n[files]\nroot = /srv/store"
    assert load(Path("/head-agent.ini"), {}, text).store_from_platform


def test_an_existing_directory_with_an_odd_name_is_no_doubt(tmp_path):
    (store := tmp_path / "images, 100%").mkdir()
    assert not with_base(tmp_path, f"{APP}storage.path = {store}", "[files]\nroot = /data").store_from_platform


def test_a_store_that_is_no_path_in_any_reading_is_refused(tmp_path):
    with pytest.raises(ConfigError, match=r"base\.ini: storage\.path: has a variable without a value"):
        with_base(tmp_path, f"{APP}storage.path = %(secret)s")


@pytest.mark.parametrize(
    ("base", "cause"),
    [
        (f"head.uid = {UID}\n[a]\nstorage.path = /a\n[b]\nstorage.path = /b", "differs in [a] and [b]"),
        (f"[DEFAULT]\nstorage.path = /a\n[a]\nhead.uid = {UID}\n[b]\nstorage.path = /b", "in [DEFAULT] and [b]"),
        (f"{APP}storage.path = /b\n  logging.level = INFO", "continues in the next line"),
    ],
)
def test_with_an_ambiguous_store_the_agent_runs_but_no_file_is_unused_until_root_is_set(tmp_path, base, cause):
    own = "[files]\nrecords_complete = yes\n"
    live = LiveConfig(with_base(tmp_path, base, own))
    assert live.config.files.root == Path("/b")
    assert cause in str(references_unknown_reason(live.config))
    for root, is_known in (("/a", False), ("/b", True)):  # Another directory needs a restart.
        (path := tmp_path / "own.ini").write_text(f"[head]\nbase_ini = {tmp_path}/base.ini\n{own}root = {root}")
        reload(live, path, {})
        assert (references_unknown_reason(live.config) is None) == is_known


@pytest.mark.parametrize("base", [f"{APP}  logging.level = INFO", f"[app:main]\nuse = egg:cw\n  head.uid = {UID}"])
def test_the_only_uid_counts_however_the_lines_are_indented(tmp_path, base):
    assert with_base(tmp_path, base).head.uid == UID


def test_of_two_uids_the_one_counts_with_which_the_head_ran(tmp_path):
    base, own = f"[a]\nhead.uid = {'a' * 32}\n[b]\nhead.uid = {UID}", f"[state]\ndirectory = {tmp_path}"
    with pytest.raises(ConfigError, match=r"head\.uid: differs in \[a\] and \[b\]"):
        with_base(tmp_path, base, own)
    (tmp_path / "uid").write_text(UID)
    assert with_base(tmp_path, base, own).head.uid == UID


@pytest.mark.parametrize(
    ("before", "value", "after"),
    [
        ("[Files]\r\nROOT = '/old' # f\udcfcr\r\n", "/new", "[Files]\r\nroot = /new  # f\udcfcr\r\n"),
        ("[files]\n[log]\n[files]\nroot = /old\n", "/new", "[files]\n[log]\n[files]\nroot = /new\n"),
        ("[files]\nkeep = a\n#root = /x\n  b\n", "/a #1", '[files]\nroot = "/a #1"\nkeep = a\n#root = /x\n  b\n'),
    ],
)
def test_the_editor_reads_the_same_forms(before, value, after):
    assert set_key(before, "files", "root", value) == after


def test_the_editor_refuses_a_second_line():
    with pytest.raises(FormError, match="line break"):
        set_key("", "files", "root", "/a\n[access]\naddresses = all")


def texts(*pieces):
    return st.lists(st.sampled_from([*pieces, *"\n\n\n =:#;\"'[]\\,%/a1\udcff\0"]), max_size=25).map("".join)


@seed(1)
@settings(max_examples=scale_examples(400))
@given(st.sampled_from([(section, key) for section in SECTIONS for key in keys(section)]), texts("https://", "[log]"))
def test_any_value_gives_a_configuration_or_an_error_with_its_file(place, value):
    try:
        assert loaded("[{}]\n{} = ".format(*place) + value).head.uid == UID
    except ConfigError as err:
        message = str(err)
    else:
        return
    assert message.startswith("/head-agent.ini")
    assert "\n" not in message


@seed(1)
@settings(max_examples=scale_examples(400))
@given(texts("\n[app:main]\n", "\n[DEFAULT]\n", "\nk = ", "\nget k = ", "\nuse = main", "%(k)s", "%(here)s", "/../"))
def test_any_base_ini_gives_a_store_that_counts_as_the_platforms_or_an_error(text):
    base = BaseIni(Path("/conf/base.ini"), text)
    with contextlib.suppress(FormError):
        stores = base.possible_stores("k", Path("/default"))
        assert Path(base.store("k") or "/default") in stores


@seed(1)
@given(texts("\n[files]\n", "\nroot = /old", "\nkeep = a", "\n#root ="), st.text("ab #;'\"", max_size=8))
def test_what_the_editor_writes_is_read_back(text, name):
    try:
        before = loaded(text)
        after = load(Path("/head-agent.ini"), {}, set_key(HEAD + text, "files", "root", f"/s{name}x"))
    except ConfigError, FormError:
        return
    assert (after.files.root, after.files.keep) == (Path(f"/s{name}x"), before.files.keep)
