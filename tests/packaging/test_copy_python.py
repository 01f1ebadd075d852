"""The copy of other Pythons than the one that runs the tests. Each is imitated in the one way in which it differs."""

import os
import runpy
import subprocess
import sys

import pytest

from tests.support.heads.layers import CHECKOUT

pytestmark = [pytest.mark.release, pytest.mark.scripts]

SCRIPT = CHECKOUT / "packaging/scripts/copy-python"


@pytest.fixture
def program(tmp_path):
    source = 'const char *providers = "/tools/deps/lib/ossl-modules"; int main() { return !providers; }'
    subprocess.run(["gcc", "-g", "-xc", "-o", tmp_path / "program", "-"], input=source, text=True, check=True)
    return tmp_path / "program"


def copy_binary(original):
    copy = original.with_name("copy")
    runpy.run_path(str(SCRIPT))["copy_binary"](original, copy)
    return copy.read_bytes()


@pytest.mark.parametrize("is_bolted", [True, False])
def test_only_a_binary_of_bolt_is_not_stripped(program, is_bolted):
    if is_bolted:
        subprocess.run(["objcopy", "--add-section", f".note.bolt_info={os.devnull}", program], check=True)

    assert (b".debug_info" in copy_binary(program)) is is_bolted


def test_the_openssl_of_uv_loads_no_provider_from_a_directory_that_a_site_may_have(program):
    assert b"/tools/deps" not in copy_binary(program)


@pytest.mark.parametrize(("end", "words"), [("kill -SEGV $$", "was ended by SIGSEGV"), ("exit 7", "status 7")])
def test_a_program_that_fails_without_a_word_is_reported_with_its_end(end, words):
    with pytest.raises(SystemExit, match=f"sh .*{words}$"):
        runpy.run_path(str(SCRIPT))["run"]("sh", "-c", end)


@pytest.mark.parametrize(("module", "package"), [("zstd", "libzstd-dev"), ("sqlite3", "libsqlite3-dev")])
def test_a_python_without_a_module_is_refused_with_the_package_to_install(tmp_path, module, package):
    code = f"import runpy, sys; sys.modules['_{module}'] = None; runpy.run_path('{SCRIPT}', run_name='__main__')"

    done = subprocess.run([sys.executable, "-I", "-c", code, tmp_path / "copy"], capture_output=True, text=True)

    assert done.returncode == 1
    assert done.stderr.endswith(f"has no module {module}. To do: install {package}, and compile that Python again\n")
    assert not list(tmp_path.iterdir())
