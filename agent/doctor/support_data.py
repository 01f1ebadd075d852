"""The configuration and the journal of this head for a support report, without secrets."""

import errno
import os
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

from agent.config.auto_file import AUTO_PATH
from agent.config.description import Setting
from agent.config.mode import DEV_LOG, DEV_MARKER
from agent.config.system_files import AGENT_UNIT, ETCD_UNIT
from agent.log.journal_query import journalctl_environment
from agent.log.sanitize import PRIVATE_KEY, mask_queries

_MAX_JOURNAL_BYTES = 2 * 2**20
"""The newest lines are kept."""
_JOURNALCTL = (
    *("timeout", "30", "journalctl", "--quiet", "--no-pager", "--no-hostname", "--reverse"),
    *(
        "--output=short-iso-precise",
        f"--unit={AGENT_UNIT}.service",
        f"--unit={AGENT_UNIT}.socket",
        f"--unit={ETCD_UNIT}",
    ),
)

_SECRET_NAME = "(?:pass(?:wd|word|phrase)?|pwd|secret|token|credential|key|entitlement)"
_SECRET_VALUE = r"""(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^\s,;&"']+)"""
_SYSTEM_ERROR = "|".join(re.escape(os.strerror(code)) for code in errno.errorcode)
_UNKNOWN_SETTING = r"(?<=unrecognized key): [a-z_.-]++\d{,2}[a-z]*+\s*$|(?<=_parse_next_key): Parsing error "
"""Slurm's words for a misspelt line of its configuration."""
_SEPARATOR = rf"""(?!{_UNKNOWN_SETTING})\s*(?:=|:(?! (?:{_SYSTEM_ERROR})[.,;:)"']*(?:$|(?<=\W)\s)))\s*"""
"""Between a name and its secret. In `host_key: Permission denied`, no secret follows."""
_SECRET_HINT = "(?i)[?&]|pwd|pass|secret|token|credential|key|entitlement|bearer|authorization|cookie|eyJ|@"
"""Every line with a secret matches this. It is faster than `_SECRETS`."""
_SECRETS = (
    # The headers Authorization and Cookie, to the end of the line, and a token after "Bearer".
    r"""(\b(?:authorization|cookie)["']?\s*[:=]\s*).+""",
    r"""(\bbearer\s+)[^\s"',;]+""",
    # A JSON Web Token. A join token is one too.
    r"()\beyJ[\w.=-]{8,}",
    # The user and the password in a URL. Without them, the second half skips the URL, so that it is read only once.
    r"""(://)[^\s"'<>]*(?=@)|://[^\s"'<>]*""",
    # Every value in a query, even a flag, and even without the start of its URL. `SECRET==` has no name.
    r"""([?&][\w.-]+=)(?!=(?![^\s&"']))[^\s&"']+""",
    # A line of a configuration file, to its end. The path of a file is no secret.
    rf"(^[\s#;]*[\w.-]*{_SECRET_NAME}{_SEPARATOR})(?!/)\S.*",
    # Anywhere else: password=..., "api_key": "..." and --token ...
    rf"""({_SECRET_NAME}["']?{_SEPARATOR})(?!/){_SECRET_VALUE}""",
    rf"((?<![\w-])(?=[\w-]*?--)[\w-]*{_SECRET_NAME}\s+)(?!/){_SECRET_VALUE}",
)
"""The first group of each pattern is kept. None may read a part of a line again from each of many starts."""
_URL = r'://[^\s"]+'
"""It ends at a quote, because a service may log JSON."""


def collect_files(configuration: Path) -> dict[str, str]:
    """Return the files by name. Blocks."""
    files = {"head-agent.ini": _read_configuration(configuration)}
    auto = configuration.with_name(AUTO_PATH.name)
    if os.path.exists(auto):
        files[auto.name] = _read_configuration(auto)
    is_dev = os.path.exists(configuration.with_name(DEV_MARKER))
    files["journal.txt"] = _read_end(configuration.with_name(DEV_LOG)) if is_dev else _read_journal()
    return {name: redact_secrets(text) for name, text in files.items()}


def _read_configuration(path: Path) -> str:
    try:
        return path.read_text("utf-8", "replace")
    except OSError as err:
        return f"cannot read {path}: {err.strerror}\n"


def redact_secrets(text: str) -> str:
    """Mask tokens, private keys, passwords, and Authorization headers."""
    return "".join(map(_redact_line, re.sub(PRIVATE_KEY, r"\1***", text).splitlines(keepends=True)))


def mask_settings(settings: Iterable[Setting]) -> list[Setting]:
    """Mask the secrets in the values, such as a token in the URL of a check."""
    # The query of a DNS check can only be the type of a record.
    return [
        one if one["key"] == "dns" else one | {"value": redact_secrets(mask_queries(one["value"]))} for one in settings
    ]


def redact_findings(text: str, subjects: Iterable[str]) -> str:
    """Mask the secrets in printed findings. A subject that is a file, such as `/etc/host_key`, labels none."""
    ends = [f"(?<=, {re.escape(subject)})(?=: )" for subject in subjects if subject.startswith("/")]
    return "".join(map(redact_secrets, re.split("|".join(ends), text) if ends else [text]))


def _redact_line(line: str) -> str:
    """Mask the secrets in one line. These patterns are too slow for the whole text."""
    if re.search(_SECRET_HINT, line):
        for secret in _SECRETS:
            line = re.sub(secret, _mask_match, line, flags=re.IGNORECASE)
        line = mask_queries(line, _URL)
    return line


def _mask_match(match: re.Match[str]) -> str:
    return match[0] if match[1] is None else f"{match[1]}***"


def _read_end(log: Path) -> str:
    """Return the newest whole lines of a file."""
    try:
        with log.open("rb") as file:
            if file.seek(max(0, log.stat().st_size - _MAX_JOURNAL_BYTES)):
                file.readline()
            return file.read(_MAX_JOURNAL_BYTES).decode("utf-8", "replace")
    except OSError as err:
        return f"cannot read {log}: {err.strerror}\n"


def _read_journal() -> str:
    """Return the lines of the agent and its etcd, the newest first."""
    try:
        with subprocess.Popen(
            _JOURNALCTL, env=journalctl_environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        ) as process:
            assert process.stdout is not None
            text = process.stdout.read(_MAX_JOURNAL_BYTES)
            process.kill()
    except OSError as err:
        return f"cannot run journalctl: {err.strerror}\n"
    return text.decode("utf-8", "replace")
