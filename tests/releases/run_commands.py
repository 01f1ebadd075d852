"""Runs commands of the cw-headctl on PYTHONPATH in one process. Its input and its output are JSON lists."""

import io
import json
import sys
from contextlib import redirect_stdout

from agent.ctl.__main__ import main


def output_of(arguments: list[str]) -> str:
    with redirect_stdout(io.StringIO()) as output:
        main(arguments)
    return output.getvalue()


if __name__ == "__main__":
    print(json.dumps([output_of(arguments) for arguments in json.load(sys.stdin)]))
