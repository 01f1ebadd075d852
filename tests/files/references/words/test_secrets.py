"""No answer quotes a password's hash, or a password or a token in a URL. What they may mean is still kept."""

import asyncio
import base64
import json
import string
import subprocess
from urllib.parse import quote

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.files.references.texts.memory import StoredScan, StoredText, TextFileState, TextTable
from agent.files.references.words.scanner import scan_line
from agent.files.references.words.word import Word
from tests.files.small_store import BINARY, make_site
from tests.support.examples import scale_examples

ALPHABET = f"./{string.ascii_letters}{string.digits}"
FORMATS = {
    "$1${salt:.8}$": 22,
    "$apr1${salt:.8}$": 22,
    "$4${salt:.8}$": 27,
    "$4$$": 27,
    "$5${salt:.16}$": 43,
    "$6${salt:.16}$": 86,
    "$6$rounds=656000${salt:.16}$": 86,
    "$y$j9T${salt}$": 43,
    "$2b$12$": 53,
}
"""The start of each kind of hash, and the length of its rest."""
PLACES = {
    "kickstart": lambda value: f"rootpw --iscrypted {value}",
    "user": lambda value: f"user --name=admin --password={value} --iscrypted",
    "preseed": lambda value: f"d-i passwd/root-password-crypted password {value}",
    "cloud-init": lambda value: f'    hashed_passwd: "{value}"',
    "menu": lambda value: f"MENU PASSWD {value}$",
    "shadow": lambda value: f"echo 'root:{value}:19000:0:99999:7:::' >> /etc/shadow",
    "usermod": lambda value: "usermod -p {} root".format(value.replace("$", "\\$")),
    "make": lambda value: "usermod -p '{}' root".format(value.replace("$", "$$")),
    "Ignition": lambda value: json.dumps({"passwordHash": value}).replace("/", "\\/"),
    "JSON": lambda value: json.dumps({"passwordHash": value}).replace("$", "\\u0024"),
    "data URL": lambda value: json.dumps({"source": "data:," + quote(f"root:{value}\n", safe="")}),
    "base64": lambda value: "content: " + base64.b64encode(f"usermod -p '{value}' root\n".encode()).decode(),
}
URLS = (
    "http://admin:{}@head1",
    "http://admin:{}@head1/ks.php",
    "https://{}@git.example.org",
    "http://head1/ks.php?token={}",
    "http://head1/ks.php?node=1&X-Amz-Signature={}&v=2",
    "http://head1/ks.php?{}",
    "${{base}}/ks.php?access_token={}",
)
HASH = "$6$Qx7salt.L$kT4vNotARealHashButAsLongAsOneWouldBe0Zr."


def list_fitting_files(line: str) -> set[str]:
    """For each word of a line, a file that it may mean."""
    paths = (word.path.replace("*", "0").strip("/") for word in scan_line(line)[0])
    return {f"{path}/file" for path in paths if path and "/." not in f"/{path}"}


async def list_quotes(text: str, *files: str) -> set[str]:
    """Return the words with which the answers explain these files."""
    service = make_site(text, *files).service
    groups = (await service.find_unused()).meta.get("kept_groups", [])
    plan = (await service.remove(files, overrule=True, dry_run=True)).meta
    assert all(f'"{group.word}" in ' in group.reason for group in groups)
    return {guess.word for guess in (*groups, *plan.get("overruled", []))}


async def check_line(place: str, value: str) -> None:
    """Only what the line has with another hash too may be quoted, and sent to other heads as it is written."""
    line = PLACES[place](value)
    plain = PLACES[place]("x")
    files = list_fitting_files(line if place != "base64" else value) - list_fitting_files(plain)
    public = {spelling for word in scan_line(plain)[0] for spelling in (word.text, word.written)}
    assert {word.written for word in scan_line(line)[0]} <= {*public, "", "***"} or place == "base64"
    assert {piece for word in await list_quotes(line, *files) for piece in word.split(" ... ")} <= {*public, "***"}


@st.composite
def hashes(draw) -> str:
    start, length = draw(st.sampled_from(list(FORMATS.items())))
    random = draw(st.randoms(use_true_random=True))
    weights = [draw(st.sampled_from((1, 10)))] * 2 + [1] * 62  # Also with many dots and slashes.
    salt = "".join(random.choices(ALPHABET, weights, k=22))
    return start.format(salt=salt) + "".join(random.choices(ALPHABET, weights, k=length))


@pytest.mark.release
@settings(max_examples=scale_examples(100), deadline=None)
@given(st.sampled_from(list(PLACES)), hashes())
def test_no_part_of_a_hash_is_quoted(place, value):
    asyncio.run(check_line(place, value))


@pytest.mark.programs("openssl")
@pytest.mark.parametrize("option", ["-1", "-apr1", "-5", "-6"])
async def test_no_part_of_a_real_hash_is_quoted(option):
    made = subprocess.run(["openssl", "passwd", option, "-salt", "Qx7/sa.L", "a"], capture_output=True, check=True)
    for place in ("kickstart", "usermod", "data URL"):
        await check_line(place, made.stdout.decode().strip())


@settings(max_examples=scale_examples(100), deadline=None)
@given(
    st.sampled_from(URLS),
    st.from_regex(r"Zq[a-z]{2,5}(?:(?:[$.+_-]|%2F|%24)Zq[a-z]{2,5}){0,3}={0,2}", fullmatch=True),
    st.booleans(),
)
def test_no_part_of_a_password_or_a_token_is_quoted(url, secret, is_encoded):
    line = url.format(secret)
    line = f"curl {quote(line, safe='') if is_encoded else line}"
    assert "Zq" not in str(asyncio.run(list_quotes(line, *list_fitting_files(line))))


@pytest.mark.parametrize(
    ("line", "filename", "word"),
    [
        (f"rootpw --iscrypted {HASH}", "live/initrd.lz", "***"),
        (r"hash: $y$j9T$F5Jx5fExrKuPp53xLKQ..1$3vaJEj.EQFNwxqXgxrAb0zENEKPjgY8\/el9", "el9/a.rpm", "***"),
        ("curl http://admin:rocky$ecret@head1", "rocky9/a.rpm", "***"),
        ("curl http://admin:a/rocky9/#@head1/", "www/rocky9/a.rpm", "***"),
        ("curl http://head1/ks.php?password=rocky9", "rocky9/a.rpm", "***"),
        ("curl http://head1/ks.php?password=rocky9", "ks/tokens/rocky9", "***"),
        ("curl http://head1/ks.php?password=rocky -o $name 9", "rocky9/a.rpm", "***"),
        ("baseurl=https://example.org/t0ken/rocky/$releasever/os/", "rocky/9/os/a.rpm", "rocky/*/os"),
        (f"user --password={HASH} --shell=$distro.iso", "former.iso", "$distro.iso"),
        ("curl http://admin:secret@head1/img/$distro.iso?token=secret", "img/former.iso", "img/$distro.iso"),
        ("cp $1/$installationDirectory$v.iso /mnt", "a/former.iso", "$1/$installationDirectory$v.iso"),
    ],
)
async def test_a_secret_still_keeps_its_files_and_hides_no_other_word(line, filename, word):
    assert await make_site(line, filename).kept() == {filename: f'may be meant by "{word}" in ks/node.ks:1'}


@pytest.mark.parametrize("value", [HASH, f"grub.pbkdf2.sha512.10000.{'C3' * 64}.{'7D' * 64}"], ids=["crypt", "GRUB"])
async def test_other_heads_get_no_hash(value):
    answer = await make_site(f"bootloader --iscrypted --password={value}").all_references.tell_texts("", fresh=False)
    assert value[-25:] not in msgspec.json.encode(answer).decode()


@pytest.mark.parametrize("written", [HASH, "5000$Qx7salt$kT4vNotARealHashButAsLong.L", "$kT4vNotARealHashButAsLong.L"])
async def test_a_hash_that_an_earlier_release_has_saved_is_not_quoted(written):
    word = Word("*.L*", may_be_directory=True, may_be_anywhere=True, written=written)
    table = TextTable(((word,),), (StoredScan((0,), (7,), ()),), (StoredText(("ks/node.ks",), 0),))
    setup = make_site("", "live/initrd.lz")
    setup.store.put("ks/node.ks", BINARY)
    setup.text_state.content = msgspec.to_builtins(TextFileState(table=table))

    assert "NotARealHash" not in repr(await setup.all_references.tell_texts("", fresh=False))
    assert await setup.kept() == {"live/initrd.lz": 'may be meant by "***" in ks/node.ks:7, when that was last read'}
