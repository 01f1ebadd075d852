"""`show`, `add`, `set` and `rm` of images, boot configurations and repositories, with a real agent."""

import gzip
import hashlib
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import chdir
from pathlib import Path
from urllib.parse import quote

import pytest

from agent.files.disk import upload_traces
from tests.ctl.json_shapes import documented_shapes, find_mismatches
from tests.support.agents.daemon import WITHOUT_SERVICES, configure, ready
from tests.support.ctl.running import ROOT, ctl
from tests.support.ctl.scripted_agent import ok, refused, scripted
from tests.support.ctl.terminal import at_terminal
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

TWO = hashlib.sha256(b"two").hexdigest()


@pytest.fixture(scope="module")
def agent(tmp_path_factory):
    with ready(configure(tmp_path_factory.mktemp("agent")), program=WITHOUT_SERVICES) as made:
        yield made


@pytest.fixture
def own_agent(tmp_path):
    """For a test that damages a file or lists the store. The shared agent repairs files from those of other tests."""
    with ready(configure(tmp_path / "head"), program=WITHOUT_SERVICES) as made:
        yield made


@pytest.fixture(autouse=True)
def files(tmp_path):
    """The working directory has the files `one` and `two`, and `huge`, which is larger than the disk."""
    with chdir(tmp_path):
        for name in ("one", "two"):
            (tmp_path / name).write_text(name)
        with open("huge", "wb") as file:
            file.truncate(shutil.disk_usage(tmp_path).total + 1)
        yield


def run(agent, line, status=0, stdin=""):
    """Return the data of a command."""
    words = shlex.split(line)
    done = ctl(agent.unix, "--json", *words, stdin=stdin)
    assert done.returncode == status, done.stderr
    data = json.loads(done.stdout)
    assert status or not find_mismatches(documented_shapes()[" ".join(words[:2])], data)
    return data


def list_store(agent):
    """Without the trash, which the agent creates in the background."""
    return set(os.listdir(agent.directory / "store")) - {".trash"}


def stored(agent, reference):
    return agent.directory / "store" / reference["filename"]


@pytest.mark.parametrize(
    ("command", "option", "field"),
    [("images", "", "content"), ("bootconfigs", "--kernel", "kernel"), ("repos", "--iso", "iso")],
)
def test_an_object_is_added_once_changed_and_removed(agent, command, option, field):
    first = run(agent, f"{command} add 'a ?b' {option} one --description d")
    assert (first["changed"], stored(agent, first[field]).read_text()) == (True, "one")
    again = run(agent, f"{command} add 'a ?b' {option} ./one --description d")
    assert (again["changed"], again[field]) == (False, first[field])
    assert "Nothing changed" in ctl(agent.unix, command, "add", "a ?b", *option.split(), "one").stdout

    refusal = run(agent, f"{command} add 'a ?b' {option} two --description 'e f'", 1)
    advice = refusal["error"].partition("To change it: cw-headctl ")[2]
    assert (refusal["changed"], advice.split()[1]) == (False, "set")
    second = run(agent, advice)
    assert (second["changed"], second["description"], stored(agent, second[field]).read_text()) == (True, "e f", "two")
    assert not run(agent, advice)["changed"]
    assert second[field]["chksum"] in ctl(agent.unix, command, "show", first["uid"]).stdout

    assert "--yes" in run(agent, f"{command} rm 'a ?b'", 2)["error"]
    assert not run(agent, f"{command} rm 'a ?b' --dry-run")["changed"]
    assert run(agent, f"{command} rm 'a ?b' --yes")["changed"]
    assert run(agent, f"{command} show 'a ?b'", 1)["code"] == "not-found"
    assert stored(agent, second[field]).exists()


@pytest.mark.parametrize(
    ("line", "status", "reason"),
    [
        ("images add no ./typo", 1, "cannot read ./typo: No such file"),
        ("images add no typo", 1, "cannot read typo: No such file"),
        ("images add no ''", 1, "without a name"),
        ("images add no .", 1, "not a regular file"),
        ("images add no /dev/null", 1, "not a regular file"),
        ("images add no huge --frozen", 1, "does not fit"),
        ("images add no -", 1, "standard input: it is empty"),
        (f"images add no one --chksum {TWO}", 1, f"not sha256:{TWO}"),
        (f"repos add no --iso one --chksum sha1:{TWO[:40]}", 1, "it has the checksum sha1:"),
        (f"images add no one --chksum {TWO[:32]}", 2, "is not a SHA-256"),
        ("images add no one --chksum ''", 2, "is not a SHA-256"),
        (f"repos add no --chksum {TWO}", 2, "needs a file"),
        (f"bootconfigs add no --kernel one --initramfs two --chksum {TWO}", 2, "must name its file"),
        (f"bootconfigs add no --kernel two --initramfs one --chksum initramfs={TWO}", 1, f"not sha256:{TWO}"),
        ("bootconfigs add no --kernel - --initramfs -", 2, "only one file"),
        ("images add no/slash one", 2, "without /"),
        ("images add .. one", 2, "must not"),
        ("images add no\udcff one", 2, "the value of name is not UTF-8"),
        ("repos add no --url a --url b\udcff", 2, "the value of urls is not UTF-8"),
        ("bootconfigs add no --image typo --kernel one", 1, "no image has the uid or name 'typo'"),
        ("bootconfigs add no --kernel one --initramfs typo", 1, "cannot read typo"),
        ("bootconfigs add no --kernel one --initramfs huge", 1, "does not fit"),
    ],
)
def test_a_failed_add_leaves_no_record(agent, line, status, reason):
    listing = f"{line.split()[0]} ls"
    before = [one["uid"] for one in run(agent, listing)]
    failure = run(agent, line, status)
    assert reason in failure["error"]
    assert not failure["changed"]
    assert [one["uid"] for one in run(agent, listing)] == before


def test_a_failed_set_keeps_the_old_kernel(agent):
    run(agent, "bootconfigs add pair --kernel one --initramfs one --cmdline old")
    before = run(agent, "bootconfigs show pair")
    assert not run(agent, "bootconfigs set pair --kernel two --initramfs huge --cmdline new", 1)["changed"]
    assert run(agent, "bootconfigs show pair") == before


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGKILL])
async def test_a_command_that_dies_in_its_second_file_changes_nothing(own_agent, number):
    run(own_agent, "bootconfigs add cut --kernel one --initramfs one")
    before, store = run(own_agent, "bootconfigs show cut"), own_agent.directory / "store"
    names = list_store(own_agent)
    words = ["bootconfigs", "set", "cut", "--kernel", os.path.abspath("two"), "--initramfs", "-", "--cmdline", "new"]
    argv = ["env", "--default-signal", sys.executable, "-m", "agent.ctl", "--socket", own_agent.unix, *words]
    with subprocess.Popen(argv, cwd=ROOT, stdin=subprocess.PIPE, bufsize=0) as command:
        command.stdin.write(bytes(1000))
        await wait_for(lambda: len(list(store.glob(".upload-*.part"))) == 2, seconds=60)
        command.send_signal(number)
        assert command.wait() == -number
    await wait_for(lambda: list_store(own_agent) == names)
    assert run(own_agent, "bootconfigs show cut") == before


def test_standard_input_is_a_file(agent):
    first = run(agent, f"images add piped - --chksum '{TWO}  -' --wait", stdin="two")["content"]
    assert stored(agent, first).read_text() == "two"
    assert run(agent, f"images set piped --content - --chksum {TWO}", 1, stdin="tw")["code"] == "wrong-checksum"
    assert run(agent, "images add piped -", 1, stdin="one")["code"] == "exists"
    again = run(agent, "images add piped -", stdin="two")
    assert (again["changed"], again["content"], again["warnings"]) == (False, first, [])
    assert "The content is on 1 of 1 head." in ctl(agent.unix, "images", "set", "piped", "--content", "one").stdout


@pytest.mark.parametrize(
    ("command", "option"),
    [("images", "--content"), ("bootconfigs", "--kernel"), ("bootconfigs", "--initramfs"), ("repos", "--iso")],
)
async def test_a_pipe_that_ends_within_its_compressed_stream_changes_nothing(own_agent, command, option):
    whole = gzip.compress(os.urandom(2**16))
    half = whole[: 2**15]
    add = f"{command} add cut {'' if command == 'images' else option} -"
    assert not run(own_agent, add, 1, stdin=half)["changed"]
    assert run(own_agent, add, stdin=whole)["changed"]
    before, names = run(own_agent, f"{command} show cut"), list_store(own_agent)

    change = f"{command} set cut --description new {option} -"
    refusal = run(own_agent, change, 1, stdin=half)
    assert "it ends within its gzip stream" in refusal["error"]
    assert not refusal["changed"]
    assert "it unpacks to nothing" in run(own_agent, change, 1, stdin=gzip.compress(b""))["error"]
    assert run(own_agent, f"{command} show cut") == before
    await wait_for(lambda: list_store(own_agent) <= names)

    assert run(own_agent, f"{change} --chksum {hashlib.sha256(half).hexdigest()}", stdin=half)["changed"]


def test_no_other_name_of_a_pipe_bypasses_that_check(agent):
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb"):
        assert "For a pipe, write -" in run(agent, f"images add no /dev/fd/{reader}", 1)["error"]


@pytest.mark.parametrize(
    "start",
    [
        b"hsqs".ljust(28, b"\0") + b"\4".ljust(12, b"\0") + (40960).to_bytes(8, "little"),
        bytes(32768) + b"\1CD001".ljust(80, b"\0") + b"\x14".ljust(48, b"\0") + b"\0\x08",
    ],
    ids=["squashfs", "iso"],
)
def test_a_file_that_is_shorter_than_its_header_says_gets_a_warning(own_agent, tmp_path, start):
    for number, path in enumerate((tmp_path / "cut", own_agent.directory / f"store/cut{len(start)}")):
        path.write_bytes(start.ljust(40959, b"\0"))
        assert "its header says 40960" in run(own_agent, f"images add cut{len(start)}-{number} {path}")["warnings"][0]
        path.write_bytes(start.ljust(40960, b"\0"))
        assert "header" not in str(run(own_agent, f"images set cut{len(start)}-{number} --content {path}")["warnings"])


@pytest.mark.parametrize("mistake", ["--name taken", "--name a/b", "--distro rocky"])
def test_a_wrong_value_is_found_before_the_upload(own_agent, mistake):
    run(own_agent, "images add taken one")
    run(own_agent, "images add careful one")
    names = list_store(own_agent)
    assert ctl(own_agent.unix, "images", "set", "careful", "--content", "two", *mistake.split()).returncode
    assert list_store(own_agent) == names


@pytest.mark.parametrize("harm", [Path.unlink, lambda path: path.write_text("eno")])
@pytest.mark.parametrize("source", ["one", "-"])
def test_add_again_replaces_the_only_copy_if_it_is_lost_or_damaged(own_agent, harm, source):
    content = run(own_agent, "images add lost one")["content"]
    harm(stored(own_agent, content))
    assert "Repaired image lost" in ctl(own_agent.unix, "images", "add", "lost", source, stdin="one").stdout
    assert stored(own_agent, content).read_text() == "one"
    again = run(own_agent, "images add lost one")
    assert (again["changed"], again["content"], again["warnings"]) == (False, content, [])


def test_a_file_of_the_store_is_registered_and_not_copied(own_agent):
    path = own_agent.directory / "store/folder/site image"
    path.parent.mkdir()
    path.write_text("one")
    os.symlink(path, "link")
    names = list_store(own_agent)
    for number, typed in enumerate((path, "link", "folder/site image")):
        content = run(own_agent, f"images add site{number} '{typed}'")["content"]
        assert (content["filename"], content["size"]) == ("folder/site image", 3)
        assert content["chksum"] == f"sha256:{hashlib.sha256(b'one').hexdigest()}"
    assert list_store(own_agent) == names
    path.write_text("two")
    rebuilt = run(own_agent, f"images set site0 --content '{path}'")
    assert rebuilt["content"]["chksum"] != content["chksum"]
    assert "also named by image site1, image site2" in rebuilt["warnings"][0]
    assert f"It had {content['chksum']}" in rebuilt["warnings"][1]

    run(own_agent, "bootconfigs add by-url --cmdline 'root=http://head/folder/site image'")
    assert "by-url still names the old file" in run(own_agent, "images set site0 --content one")["warnings"][0]


@pytest.mark.parametrize("chksum", [None, f"sha1:{hashlib.sha1(b'one').hexdigest()}"])
async def test_add_knows_the_content_of_a_record_that_was_written_by_hand(agent, chksum):
    name = f"hand-{bool(chksum)}"
    (agent.directory / "store" / name).write_text("one")
    await agent.data("POST", "/images", {"name": name, "content": {"filename": name, "chksum": chksum}})
    assert not run(agent, f"images add {name} one")["changed"]
    assert run(agent, f"images add {name} two", 1)["code"] == "exists"


@pytest.mark.parametrize("source", ["one", "-"])
def test_set_with_the_same_file_repairs_the_copy_under_its_name(own_agent, source):
    content = run(own_agent, f"images add damaged{source} one")["content"]
    for harm in (lambda path: path.write_text("eno"), Path.unlink, None):
        if harm:
            harm(stored(own_agent, content))
        after = run(own_agent, f"images set damaged{source} --content {source}", stdin="one")
        assert (after["changed"], after["content"], stored(own_agent, content).read_text()) == (
            bool(harm),
            content,
            "one",
        )


async def test_an_upload_gets_no_other_checksum_than_that_in_its_name(own_agent):
    old = run(own_agent, "images add back one")["content"]
    name, wrong = old["filename"], {"filename": old["filename"], "chksum": f"sha256:{TWO}"}
    new = run(own_agent, "images set back --content two")["content"]
    assert (await own_agent.ask("POST", "/images", {"name": "other", "content": wrong}))[0] == 422
    stored(own_agent, old).write_text("two")
    for line in (f"images set back --content {name}", f"bootconfigs add other --kernel {name} --initramfs one"):
        assert run(own_agent, line, 1)["code"] == "damaged"
    for reference in (old, wrong, {"filename": name}):
        assert (await own_agent.ask("PATCH", "/image/back", {"content": reference}))[1]["code"] == "damaged"
    assert run(own_agent, "images show back")["content"] == new
    stored(own_agent, old).write_text("one")
    back = run(own_agent, f"images set back --content {name}")
    assert (back["content"]["chksum"], back["warnings"]) == (old["chksum"], [])


def test_a_frozen_image_changes_only_with_no_frozen(agent):
    assert run(agent, "images add ice one --frozen --parent p")["frozen"]
    assert not run(agent, "images add ice one --frozen")["changed"]
    for line in ("images set ice --content two", "images rm ice --yes --force"):
        assert run(agent, line, 1)["error"].endswith("cw-headctl images set ice --no-frozen")
    run(agent, "images set ice --no-frozen --content huge", 1)
    assert run(agent, "images show ice")["frozen"]
    after = run(agent, "images set ice --no-frozen --content two --unset parent --name water")
    assert (after["frozen"], after["parent"], after["name"]) == (False, "", "water")


@pytest.mark.parametrize(
    ("command", "file", "link"),
    [
        ("images", "one", "--image booted"),
        ("images", "one", "--cmdline root=https://head/api/v1/image/booted/content"),
        ("repos", "--url http://a --url http://b", "--cmdline inst.repo=https://head/api/v1/repo/booted/content"),
    ],
)
def test_rm_of_what_a_boot_configuration_boots_needs_force(agent, command, file, link):
    run(agent, f"{command} add booted {file}")
    run(agent, f"bootconfigs add user {link}")
    assert not run(agent, f"bootconfigs add user {link}")["changed"]
    assert run(agent, f"{command} show booted")["booted_by"] == ["user"]
    assert "boot configuration user boots it" in run(agent, f"{command} rm booted --yes", 1)["error"]
    assert "user still boots it" in run(agent, f"{command} rm booted --yes --force")["warnings"][0]
    assert ctl(agent.unix, "bootconfigs", "show", "user").returncode == 0
    run(agent, "bootconfigs rm user --yes")


@pytest.mark.parametrize(("command", "file"), [("images", "one"), ("bootconfigs", ""), ("repos", "")])
def test_rm_checks_all_names_before_it_removes_one(agent, command, file):
    uid = run(agent, f"{command} add first {file}")["uid"]
    run(agent, f"{command} add second {file}")
    run(agent, f"{command} add third {file} --{'disable' if command == 'repos' else 'frozen'}")
    for other in ["typo"] if command == "repos" else ["typo", "third"]:
        assert not run(agent, f"{command} rm first {other} -y", 1)["changed"]
    words = (command, "rm", "first", "second", uid, "--json")
    plan = json.loads(ctl(agent.unix, *words, "--dry-run").stdout)
    done = json.loads(ctl(agent.unix, *words, "-y").stdout)
    assert [one["name"] for one in done["removed"]] == ["first", "second"]
    assert (plan["changed"], done["changed"], plan["removed"]) == (False, True, done["removed"])
    assert run(agent, f"{command} show second", 1)["code"] == "not-found"


def test_rm_of_several_asks_once_and_says_what_it_removed_before_a_failure(tmp_path):
    answers = {f"GET /bootconfig/{name}": ok({name * 32: {"name": name}}) for name in "ab"}
    answers |= {f"DELETE /bootconfig/{'a' * 32}": ok(None), f"DELETE /bootconfig/{'b' * 32}": refused(412, "changed")}
    with scripted(tmp_path, answers) as made, at_terminal(made.socket, "bootconfigs", "rm", "a", "b", "--json") as user:
        assert user.expect("Continue?").count("This removes") == 2
        user.type("y\n")
        assert user.wait() == 1
    assert "Removed boot configuration a." in user.output
    assert '"changed": true' in user.output


def test_the_plan_of_rm_has_the_size_of_a_file_without_a_recorded_one(tmp_path):
    answers = {
        "GET /bootconfig/a": ok({"a" * 32: {"name": "a", "kernel": {"filename": "vmlinuz", "size": None}}}),
        f"GET /bootconfig/{'a' * 32}/kernel/stat": ok({"filename": "vmlinuz", "size": 5}),
        "GET /bootconfigs/sets": ok([]),
    }
    with scripted(tmp_path, answers) as made:
        assert "vmlinuz (5 B) stays" in ctl(made.socket, "bootconfigs", "rm", "a", "--dry-run").stdout


def test_a_terminal_names_a_renamed_parent_and_both_go_together(agent):
    uid = run(agent, "images add base one")["uid"]
    run(agent, "images add child two --parent base")
    run(agent, "images set base --name renamed")
    with at_terminal(agent.unix, "images", "show", "child") as user:
        user.expect(f"renamed ({uid})")
    assert f"  {uid}\n" in ctl(agent.unix, "images", "show", "child").stdout
    assert ctl(agent.unix, "images", "rm", "renamed", "child", "-y").stdout.count("Removed image") == 2


def test_initrd_is_the_initramfs_wherever_a_field_is_named(agent):
    assert run(agent, f"bootconfigs add short --kernel one --initrd two --checksum initrd={TWO}")["initramfs"]
    assert not run(agent, "bootconfigs set short --unset initrd")["initramfs"]
    run(agent, "bootconfigs rm short -y")


def test_an_agent_without_uploads_gets_no_record(tmp_path):
    route = f"GET /head/files/stat?filename={quote(os.path.realpath('one'), safe='')}"
    answers = {route: refused(404, "this path does not exist", "no-such-path")}
    with scripted(tmp_path, answers) as old:
        assert "another version" in ctl(old.socket, "images", "add", "a", "one").stderr
    assert len(old.requests) == 1


async def test_after_a_kill_the_old_content_is_in_force_and_nothing_stays(tmp_path):
    config, store = configure(tmp_path / "head"), tmp_path / "head/store"
    with ready(config) as killed, socket.socket(socket.AF_UNIX) as sock:
        old = run(killed, "images add a one")["content"]
        await killed.data("POST", "/images", {"name": "interrupted"})
        sock.connect(str(killed.unix))
        sock.sendall(b"PUT /image/a/content HTTP/1.1\r\nHost: h\r\nContent-Length: 9000000\r\n\r\n" + bytes(3 << 20))
        await wait_for(lambda: any(part.stat().st_size for part in store.glob(".upload-*.part")))
        killed.process.kill()
    (store / "renamed").write_text("An upload that was killed between its rename and its record.")
    upload_traces.create_mark(store, "renamed")
    with ready(config) as restarted:
        await wait_for(lambda: list_store(restarted) == {old["filename"]})
        assert run(restarted, "images show a")["content"] == old
        assert run(restarted, "images add interrupted two")["content"]["size"] == 3
