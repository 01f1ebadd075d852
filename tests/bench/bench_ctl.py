"""The start of cw-headctl: whole commands against scripts that send the same requests with http.client.

The command runs as it is installed: compiled, started by its launcher, on the distribution's Python. Both are run in
turn; ratios are of medians.
"""

import os
import shutil
import statistics
import subprocess
import sys
import sysconfig
import tempfile
import time
from pathlib import Path

from tests.bench.sizes import rounds
from tests.support.ctl.running import ROOT, THREE_HEADS, heads_answer, service
from tests.support.ctl.scripted_agent import Answers, ok, scripted

ROUNDS = rounds(60)
PYTHON = (os.path.realpath(sys.executable), "-I")
BASELINE = """\
import http.client, json, socket, sys
connection = http.client.HTTPConnection("localhost")
connection.sock = socket.socket(socket.AF_UNIX)
connection.sock.connect(sys.argv[1])
connection.request("GET", "/api/v1" + sys.argv[2])
data = json.loads(connection.getresponse().read())["data"]
for row in data.values() if isinstance(data, dict) else data:
    print(*row.values(), sep="  ")
"""
SERVICES = [f"service{number}" for number in range(10)]
COMMANDS = {"heads ls": ("/heads", ["rack-a", "rack-b", "rack-c"]), "services ls": ("/head/services", SERVICES)}
"""The route of each command, and the names that it must print."""
ANSWERS: Answers = {
    "GET /heads": heads_answer(THREE_HEADS),
    "GET /head/services": ok([service(name) for name in SERVICES]),
}


def install(directory: Path) -> Path:
    """The command, laid out and compiled as `make install` does it."""
    shutil.copytree(ROOT / "agent", directory / "agent", ignore=shutil.ignore_patterns("__pycache__"))
    launcher = directory / "cw-headctl"
    text = (ROOT / "packaging/system/launcher.in").read_text()
    launcher.write_text(text.replace("@MODULE@", "agent.ctl").replace("@HOME@", "."))
    subprocess.run([*PYTHON, "-m", "compileall", "-q", str(directory)], check=True)
    (directory / "lib").symlink_to(sysconfig.get_path("platlib"))
    return launcher


def took(command: list[str], names: list[str]) -> float:
    """Seconds from start to end."""
    begun = time.perf_counter()
    output = subprocess.check_output(command, text=True)
    seconds = time.perf_counter() - begun
    assert all(name in output for name in names), output
    return seconds


def main() -> None:
    """Measure and print."""
    with tempfile.TemporaryDirectory() as place:
        directory = Path(place)
        launcher = install(directory / "installed")
        (directory / "baseline.py").write_text(BASELINE)
        with scripted(directory, ANSWERS) as agent:
            for words, (route, names) in COMMANDS.items():
                baseline = [*PYTHON, str(directory / "baseline.py"), str(agent.socket), route]
                command = [*PYTHON, str(launcher), "--socket", str(agent.socket), *words.split()]
                pairs = [(took(baseline, names), took(command, names)) for _ in range(ROUNDS)]
                base, own = (statistics.median(pair[side] for pair in pairs) * 1000 for side in (0, 1))
                print(
                    f"cw-headctl {words}, ms: http.client script {base:.1f}, command {own:.1f}, ratio {own / base:.2f}"
                )


if __name__ == "__main__":
    main()
