"""Names stay names in the commands that messages offer."""

import os
import subprocess

import pytest

from agent.base.text.shell import shell_quote


@pytest.mark.parametrize(
    "name", ["a.iso", "", "hpc admins", "h2; echo x #", "$(echo x)", "a` `echo x` `'b", "a\nb\\", "ä\udcff", "~*!"]
)
def test_bash_reads_the_name_back(name):
    word = shell_quote(name)
    assert word.isprintable()
    assert "`" not in word
    printed = subprocess.run(["bash", "-c", f"printf '<%s>' {word}"], capture_output=True, check=True).stdout
    assert printed == os.fsencode(f"<{name}>")
