"""The table in docs/developers/architecture.md has the background jobs of the code."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
_STARTS = r"Periodic|StateSaver|run_unwatched|loops\.add|monitor\.run|jobs\.run|jobs\.run_detached|run_in_background"
_NAME = re.compile(rf'(?:(?:{_STARTS})\(\s*|^(?:\w+_)?JOB = )"([^"]+)"', re.MULTILINE)


def test_table_has_the_jobs_of_the_code():
    in_code = {name for path in (ROOT / "agent").rglob("*.py") for name in _NAME.findall(path.read_text())}
    page = (ROOT / "docs/developers/architecture.md").read_text()
    section = page.partition("## Background jobs")[2].partition("\n## ")[0]
    first_cells = re.findall(r"^\| (.+?) \|", section, re.MULTILINE)
    assert set(re.findall(r"`(.+?)`", " ".join(first_cells))) == in_code
