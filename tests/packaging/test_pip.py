"""Every way to install with pip gives both programs, and they work outside the checkout, without root."""

import json
import shutil
import tempfile
import zipfile
from pathlib import Path

import pytest

from agent import __version__
from tests.packaging import wheels
from tests.support.agents.dev_agent import ordinary_user
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.patient]


@pytest.fixture
def place():
    """A directory that every user can read."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    return wheels.environment(tmp_path_factory.mktemp("tools"), "build", "pipx")


@pytest.fixture(scope="module")
def built(tools, tmp_path_factory):
    """The sdist, and the wheel that is built from it."""
    source, output = wheels.repository(tmp_path_factory.mktemp("source")), tmp_path_factory.mktemp("dist")
    wheels.run(tools / "python", "-m", "build", "--outdir", output, source)
    return {"sdist": next(output.glob("*.tar.gz")), "wheel": next(output.glob("*.whl"))}


def use(programs: Path) -> None:
    """List an unused file, remove it and restore it."""
    with ordinary_user() as user:
        del user.environment["PYTHONPATH"]
        user.environment["PATH"] = f"{programs}:/usr/bin:/bin"
        assert user.output("cw-headctl --version").split() == ["cw-headctl", __version__]
        with user.agent() as agent:
            file = Path(agent.fact("directory"), "store/old.iso")
            agent.output(f"echo example > {file}")
            command = "cw-headctl files unused --json"
            unused = wait_for(lambda: json.loads(agent.output(command))["unused"], "an unused file", 60, 0.5)
            assert [entry["filename"] for entry in unused] == ["old.iso"]
            agent.output("cw-headctl files rm --yes --force old.iso")
            assert not file.exists()
            agent.output("cw-headctl files restore old.iso")
            assert file.read_text() == "example\n"
            assert "Everything is well." in agent.output("cw-headctl status")


def assert_complete(environment: Path) -> None:
    """It has every module and every unit, and nothing that a build has left in the checkout."""
    (package,) = environment.glob("lib/python*/site-packages/agent")
    for installed, source, pattern in ((package, "agent", "**/*.py"), (package / "data/systemd", "systemd", "*")):
        expected = {path.relative_to(wheels.CHECKOUT / source) for path in (wheels.CHECKOUT / source).glob(pattern)}
        assert {path.relative_to(installed) for path in installed.glob(pattern)} == expected
    for name in ("prometheus/alerts.yml", "prometheus/scrape.yml", "grafana/clusterware-heads.json"):
        assert (package / "data" / name).read_bytes() == (wheels.CHECKOUT / "packaging" / name).read_bytes()
    assert (package / "data/clusterware_head_agent.te").read_text().startswith("module clusterware_head_agent")
    assert not (package.parent / "bundled.py").exists()


@pytest.mark.parametrize("form", ["wheel", pytest.param("sdist", marks=pytest.mark.rare)])
def test_a_built_file(form, built, place):
    use(wheels.environment(place / "venv", built[form]))
    assert_complete(place / "venv")


@pytest.mark.rare
@pytest.mark.parametrize("form", ["git+file://{}", "."], ids=["git URL", "directory"])
def test_the_sources(form, place):
    source = wheels.repository(place / "source")
    (source / "build/lib").mkdir(parents=True)  # As after `make deb`.
    (source / "build/lib/bundled.py").touch()
    programs = wheels.environment(place / "venv", form.format(source), cwd=source)
    shutil.rmtree(source)

    use(programs)
    assert_complete(place / "venv")


@pytest.mark.rare
def test_pipx(tools, built, place):
    places = {"PIPX_HOME": f"{place}/pipx", "PIPX_BIN_DIR": f"{place}/bin", "PIPX_MAN_DIR": f"{place}/man"}
    wheels.run(tools / "pipx", "install", built["wheel"], **places)

    use(place / "bin")


def test_the_wheel_has_its_licence_in_the_current_form(built):
    with zipfile.ZipFile(built["wheel"]) as wheel:
        metadata = wheel.read(f"clusterware_head_agent-{__version__}.dist-info/METADATA").decode().splitlines()

    assert {"License-Expression: Apache-2.0", "License-File: LICENSE"} <= set(metadata)
