"""The copy of Python in the packages. No head sees the Python of which it is a copy."""

import fnmatch
import os
import platform
import re
import subprocess

import pytest

from agent import __version__
from tests.support.booted.installing import NAME, answering, dpkg
from tests.support.booted.installing import platform as install_platform
from tests.support.heads.head import SOCKET, UNIT
from tests.support.heads.layers import BUILDERS_PYTHON, CHECKOUT, PYTHON

pytestmark = pytest.mark.release

COPY = CHECKOUT / "build/python"
POLICY = """\
openssl_conf = init
[init]
providers = providers
ssl_conf = ssl
[providers]
default = active
legacy = active
[active]
activate = 1
[ssl]
system_default = policy
[policy]
CipherString = DEFAULT:!CHACHA20
Ciphersuites = TLS_AES_256_GCM_SHA384
Groups = P-256:P-384
"""


@pytest.fixture(scope="module")
def head(shared, current):
    """A head with a policy for TLS, and without a limit for the stack."""
    shared.write("/etc/ssl/openssl.cnf", POLICY)
    shared.write("/etc/systemd/system.conf.d/stack.conf", "[Manager]\nDefaultLimitSTACK=infinity\n")
    shared.systemctl("daemon-reexec")
    install_platform(shared, "[files]\nroot = /srv/store\n")
    dpkg(shared, current)
    answering(shared)
    return shared


@pytest.mark.parametrize(
    ("options", "is_accepted"),
    [
        ("-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384", True),
        ("-tls1_2 -cipher ECDHE-ECDSA-AES256-SHA", True),
        ("-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305", False),
        ("-tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384", True),
        ("-tls1_3 -ciphersuites TLS_CHACHA20_POLY1305_SHA256", False),
        ("-tls1_3 -groups X25519", False),
    ],
)
def test_tls_follows_the_policy_of_the_site(head, options, is_accepted):
    client = f"OPENSSL_CONF=/dev/null openssl s_client -connect localhost:52390 {options} < /dev/null"

    done = head.run("sh", "-c", client, check=False)

    assert (done.returncode == 0) is is_accepted, done.stderr


def test_the_providers_of_the_policy_are_loaded(head):
    digest = head.run(PYTHON, "-I", "-c", "import hashlib, ssl; print(hashlib.new('md4').hexdigest())").stdout

    assert digest.strip() == "31d6cfe0d16ae931b73c59d7e0c089c0"  # RFC 1320. Only the legacy provider has MD4.


def test_nothing_is_read_below_the_prefix_of_the_builder(head):
    show_paths = "import ssl, zoneinfo; print(ssl.get_default_verify_paths(), zoneinfo.TZPATH)"
    printed = head.run(PYTHON, "-I", "-c", show_paths).stdout
    process = head.run("cat", f"/proc/{head.show(UNIT, 'MainPID')}/maps", f"/proc/{head.show(UNIT, 'MainPID')}/environ")

    assert "LD_LIBRARY_PATH" not in process.stdout
    if str(BUILDERS_PYTHON) not in ("/usr", "/usr/local"):
        assert not list(head.path(str(BUILDERS_PYTHON)).glob("*"))
        assert f"{BUILDERS_PYTHON}/" not in printed + process.stdout
        for binary in (COPY / "bin/python3.15", *COPY.rglob("*.so*")):
            assert os.fsencode(f"{BUILDERS_PYTHON}/") not in binary.read_bytes(), binary


def test_the_doctor_shows_the_release_and_the_versions(head):
    shown = head.run("cw-headctl", "--all-heads", "doctor").stdout

    assert re.search(rf"package {__version__}-1 carries Python {platform.python_version()}, .*OpenSSL.*OpenSSL", shown)


def test_the_agent_has_the_allocator_of_its_unit_and_keeps_its_name(head):
    process = f"/proc/{head.show(UNIT, 'MainPID')}"
    assert head.run("cat", f"{process}/cmdline").stdout.split("\0")[:2] == [PYTHON, "-sP"]
    assert "PYTHONMALLOC=malloc" in head.run("cat", f"{process}/environ").stdout.split("\0")
    assert head.run("cat", f"{process}/comm").stdout.strip() == NAME[:15]


def test_a_deeply_nested_body_takes_no_memory_for_good(head):
    def resident_mib():
        status = head.run("cat", f"/proc/{head.show(UNIT, 'MainPID')}/status").stdout
        return int(re.search(r"VmRSS:\s*(\d+)", status)[1]) // 1024

    head.write("/root/body", '{"description":' + "[" * 10**6)
    before = resident_mib()

    answer = head.run("curl", "-s", "--unix-socket", f"/{SOCKET}", "--data-binary", "@/root/body", "http://head/images")

    assert '"success":false' in answer.stdout
    assert resident_mib() - before < 50


def test_each_part_has_its_licence(head):
    text = head.path(f"/usr/share/doc/{NAME}/copyright").read_text()
    patterns = [pattern for line in re.findall(r"(?m)^Files: (.*/.*)", text) for pattern in line.split()]
    libraries = head.path(f"/usr/lib/{NAME}/lib")
    parts = [f"lib/{path.name}" for path in libraries.iterdir() if path.suffix != ".dist-info"]
    parts += [f"python/lib/{path.name}" for path in (COPY / "lib").iterdir()]

    assert [part for part in parts if not any(fnmatch.fnmatch(part, pattern) for pattern in patterns)] == []
    for named in re.findall(r"/usr/lib\S*\w", text):
        assert list(head.path("/").glob(named.lstrip("/"))), named


@pytest.mark.parametrize(("python", "advice"), [("", "pyenv install 3.15"), ("/bin/false", "is not a Python 3.15")])
def test_without_python_3_15_make_says_how_to_get_one(tmp_path, python, advice):
    subprocess.run(
        ["cp", "-r", "--parents", "Makefile", "packaging", "tests/demo/start", tmp_path], cwd=CHECKOUT, check=True
    )
    for program in ("make", "cat", "dirname", "mktemp", "rm", "id", "grep", "nproc", "expr"):
        (tmp_path / program).symlink_to(f"/usr/bin/{program}")

    argv = ["make", "demo", f"PYTHON={python}"]
    done = subprocess.run(argv, cwd=tmp_path, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False)

    assert done.returncode == 2
    assert advice in done.stderr
