"""The SBOM of the package, against its schema and against the files."""

import json
import re
import shutil
import subprocess

import pytest

from agent import __version__
from tests.support.booted.installing import NAME
from tests.support.heads.layers import BUILDERS_PYTHON, CHECKOUT, PYTHON

pytestmark = pytest.mark.release

NAMES = {"libssl": "openssl", "libcrypto": "openssl", "libmpdec": "mpdecimal", "libz": "zlib", "libexpat": "expat"}
NAMES |= {"libsqlite3": "sqlite", "libzstd": "zstd", "libbz2": "bzip2", "liblzma": "xz"}


@pytest.fixture(scope="module")
def root(current, tmp_path_factory):
    directory = tmp_path_factory.mktemp("package")
    subprocess.run(["dpkg-deb", "--extract", current, directory], check=True)
    yield directory
    shutil.rmtree(directory)


@pytest.fixture(scope="module")
def text(root):
    (file,) = (root / "usr/share").rglob("*.cdx.json")
    return file.read_text()


def ask(root, code):
    argv = [f"{root}{PYTHON}", "-I", "-B", "-c", f"import sys; sys.path.append('{root}/usr/lib/{NAME}/lib'); {code}"]
    return subprocess.check_output(argv, text=True).strip()


def of_python(sbom):
    return {part["name"]: part for part in json.loads(sbom)["components"] if part.get("description") == "in python"}


def test_it_is_valid_and_has_nothing_of_the_build(text):
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator

    sbom = json.loads(text)

    assert JsonStrictValidator(SchemaVersion.from_version(sbom["specVersion"])).validate_str(text) is None
    assert sbom["metadata"].keys() == {"component"}
    assert sbom["metadata"]["component"]["version"] == f"{__version__}-1"
    assert "serialNumber" not in sbom
    assert f"{BUILDERS_PYTHON}/" not in text
    assert all(part["licenses"] for part in sbom["components"])


def test_it_has_each_wheel(root, text):
    wheels = [path.stem.replace("_", "-").rpartition("-") for path in root.glob(f"usr/lib/{NAME}/lib/*.dist-info")]
    purls = {purl for part in json.loads(text)["components"] if (purl := part.get("purl", "")).startswith("pkg:pypi/")}

    assert purls == {f"pkg:pypi/{name.lower()}@{version}" for name, _, version in wheels} != set()


def test_it_has_each_copied_library_and_none_of_the_system(root, text):
    runtime = root / f"usr/libexec/{NAME}/python"
    copied = {path.name.partition("-head-agent")[0] for path in runtime.glob("lib*/*.so*")} - {"libpython3.15"}
    binaries = [runtime / "bin/python3.15", *runtime.rglob("*.so*")]
    dynamic = subprocess.check_output(["readelf", "--dynamic", *binaries], text=True)
    of_the_system = {NAMES.get(name, name) for name in re.findall(r"NEEDED.*\[(\w+)\.so", dynamic)}
    carried = {NAMES.get(name, name) for name in copied}

    assert carried <= of_python(text).keys()
    assert not (of_the_system - carried) & of_python(text).keys()


def test_python_and_both_openssls_have_their_true_versions_in_a_cpe(root, text):
    cpes = {part.get("bom-ref", part["name"]): part.get("cpe") for part in json.loads(text)["components"]}
    backend = "from cryptography.hazmat.backends.openssl import backend; print(backend.openssl_version_text())"
    wanted = {
        "python": f"python:python:{ask(root, 'print(sys.version.split()[0])')}",
        "cryptography/openssl": f"openssl:openssl:{ask(root, backend).split()[1]}",
        "python/openssl": f"openssl:openssl:{ask(root, 'import ssl; print(ssl.OPENSSL_VERSION)').split()[1]}",
        "python/expat": f"libexpat_project:libexpat:{ask(root, 'import pyexpat; print(pyexpat.EXPAT_VERSION[6:])')}",
    }

    for name, cpe in wanted.items():
        if name in cpes or not name.startswith("python/"):  # Otherwise it is the system's.
            assert cpes[name] == f"cpe:2.3:a:{cpe}:*:*:*:*:*:*:*"


def test_it_has_a_library_that_is_linked_in_and_one_that_it_does_not_know(root, tmp_path):
    """A module that does not name its library has it linked in."""
    runtime = shutil.copytree(root / f"usr/libexec/{NAME}/python", tmp_path / "python")
    for module in runtime.glob("lib*/python3.15/lib-dynload/_bz2.*"):
        (tmp_path / "part.so").symlink_to(re.search(r"libbz2\S+ => (\S+)", subprocess.getoutput(f"ldd {module}"))[1])
        subprocess.run(["patchelf", "--replace-needed", "libbz2.so.1.0", tmp_path / "part.so", module], check=True)
        subprocess.run(["patchelf", "--replace-needed", "libbz2.so.1", tmp_path / "part.so", module], check=True)
    (runtime / "lib/libicuuc-head-agent.so.78").touch()

    argv = [runtime / "bin/python3.15", "-I", "-B", CHECKOUT / "packaging/scripts/write_sbom.py", tmp_path, "1"]
    listed = of_python(subprocess.check_output(argv, text=True))

    assert listed["bzip2"]["licenses"] == [{"expression": "bzip2-1.0.6"}]
    assert "version" not in listed["bzip2"]
    assert "libicuuc" in listed
