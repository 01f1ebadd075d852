"""Finds only the network locations in a text: URLs and `host:/path`. Pure.

A node reaches the store over the network. The other words of its configuration are about its own files.
"""

import re
from collections.abc import Callable, Iterable, Iterator

from agent.files.references.budget import checkpoint
from agent.files.references.words.lines import iter_lines_with, iter_written_lines
from agent.files.references.words.scanner import NFS_ORIGIN, scan_line
from agent.files.references.words.word import Line, Scan, Word

_HINT = re.compile(r":[\\\"']?/|::\w|//\w")
_START = r"""(?:(?<![^\s"'=,;@(\[>#])|(?<=:-|\s:))"""
"""Also after `${name:-`, and after the colon with which an automounter map starts an SMB share."""
_HOST = r"(\[[\w:.%]++\]|(?=[\w$])(?:[\w.-]|\$\w|\$\{\w[^{}\s]*+\})++)"
_REMOTE_PATH = re.compile(_START + _HOST + r"""(?:\(\d+\))?["']?:["']?/(?!/|[^\s:,]*+:/)""")
"""An automounter map may give a host a weight. A further `:/` means a list of local paths, as in `passwd`."""
_COMPUTED_HOST = re.compile(r"(?:\$\([^()]*+\)|`[^`]*+`|\{\{[^{}]*+\}\}|\$\{\w++:-[^{}]*+\})[\w.-]*+(?=:/)")
_RSYNC_MODULE = re.compile(_START + _HOST + r"::(?=\w)")
_SMB_SHARE = re.compile(_START + "//" + _HOST + "/")
_NOT_REMOTE = re.compile(r"|localhost|file|unix|\$\{?\w*(?:PATH|DIRS)\b.*")
_ASSIGNMENT = re.compile(r"""\b(\w++)=["']?(?:\$\{\w++:-)? ?(\w++://(?:\$\{[^{}]*+\}|\$\([^()]*+\)|[^\s"';(){}])++)""")
_VARIABLE = re.compile(r"\$(\w++)|\$\{(\w++)\}")
_MAX_VALUE_LENGTH = 256
_MAX_EXPANSIONS = 20
"""Variables in one line. With `_MAX_VALUE_LENGTH`, it bounds the growth of a line."""
_SCRIPT_HINT = re.compile(r""":[\\"']?/|//\w[\w.-]{0,255}+/|//\$|rsync|curl |wget """)
_DOWNLOAD = re.compile(r"\b(?:curl|wget) ")
_BARE_ORIGIN = re.compile(r"""(?<=\s)(?<!-[oP] )(?<!> )["']?""" + _HOST + r"""(?::\d++)?["']?/""")
"""An argument of a download, but not its output file: `head/a.iso`, or `$URL/a.iso` with a value from elsewhere."""
_ANY_ASSIGNMENT = re.compile(r"""\b(\w++)["']? *+(?::?=|: ) *+f?["']? ?(\w++://[^\s"';,()]++)""")
_ANY_VARIABLE = re.compile(r"""\$(\w++)|[$#]?\{\{? ?(\w++) ?\}\}?|\b(\w++) ?[+,] ?f?["']""")
"""As in a shell, a format string, a template, a concatenation, or a call of `urljoin`."""
_VARIABLE_HINT = re.compile(r"""[${]|:/|[+,] ?f?["']""")
_FORMAT_FIELD = re.compile(r"%[sd]")


def scan_locations(text: str) -> Scan:
    """Return the paths of the network locations in a text, each with its host."""
    return _scan_urls(_iter_lines_with_urls(iter_written_lines(text)))


def scan_script_locations(text: str) -> Scan:
    """Like `scan_locations`, with those that a script puts together, and without paths that have only variables."""
    scan = _scan_urls(_iter_lines_with_urls(_iter_script_lines(text)))
    return select_words(scan, lambda word: any(map(str.isalnum, _FORMAT_FIELD.sub("", word.text))))


def select_words(scan: Scan, is_wanted: Callable[[Word], bool]) -> Scan:
    """Return a scan with only some of its words."""
    numbers: dict[Line, int] = {}
    for number, words in zip(scan.numbers, scan.lines, strict=True):
        if line := tuple(filter(is_wanted, words)):
            numbers.setdefault(line, number)
    return Scan(tuple(numbers), tuple(numbers.values()), scan.images)


def _scan_urls(lines: Iterable[tuple[int, str]]) -> Scan:
    numbers: dict[Line, int] = {}
    images = set[str]()
    for number, rewritten in lines:
        words, keys = scan_line(rewritten.strip())
        if line := tuple(word for word in words if not _NOT_REMOTE.fullmatch(word.host or "")):
            numbers.setdefault(line, number)
            images.update(keys)
    return Scan(tuple(numbers), tuple(numbers.values()), frozenset(images))


def has_new_words(scan: Scan, others: Iterable[Scan]) -> bool:
    """Return whether a scan has a word that none of the others has."""
    known = {word for other in others for line in other.lines for word in line}
    return not all(map(known.issuperset, scan.lines))


def _iter_script_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines that may have a location, and their readings with URLs in place of variables."""
    variables: dict[str, str] = {}
    for number, line in iter_lines_with(_SCRIPT_HINT, text):
        rewritten = _rewrite_as_urls(line)
        yield number, line
        if "://" in rewritten:
            variables |= _find_assignments(rewritten)
        elif command := _DOWNLOAD.search(line):
            yield number, _BARE_ORIGIN.sub(_format_origin, line[command.start() :])

    def expand(found: re.Match[str]) -> str:
        url = variables.get(found[1] or found[2] or found[3])
        return f" {url}" if url else found[0]

    # A second pass, because a function may stand above the variables that it uses.
    for number, line in iter_lines_with(_VARIABLE_HINT, text) if variables else ():
        checkpoint()
        expanded = _ANY_VARIABLE.sub(expand, line, _MAX_EXPANSIONS)
        if ":/" in expanded:
            variables |= _find_assignments(_rewrite_as_urls(expanded))
        if expanded != line:
            yield number, expanded


def _find_assignments(line: str) -> dict[str, str]:
    pairs = (*_ANY_ASSIGNMENT.findall(line), *_ASSIGNMENT.findall(line))
    return {name: url for name, url in pairs if len(url) <= _MAX_VALUE_LENGTH}


def _iter_lines_with_urls(lines: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines that have a location, also in a shell variable that the text has set."""
    variables: dict[str, str] = {}

    def expand(line: str) -> str:
        if not variables:
            return line
        return _VARIABLE.sub(lambda found: variables.get(found[1] or found[2], found[0]), line, _MAX_EXPANSIONS)

    for number, written in lines:
        checkpoint()
        line = expand(_rewrite_as_urls(written) if _HINT.search(written) else written)
        if "://" in line:
            variables |= {name: url for name, url in _ASSIGNMENT.findall(line) if len(url) <= _MAX_VALUE_LENGTH}
            yield number, expand(line)  # A line may use what it has just set.


def _rewrite_as_urls(line: str) -> str:
    line = _COMPUTED_HOST.sub("$host", line.replace("\\/", "/"))
    line = _REMOTE_PATH.sub(_format_origin, NFS_ORIGIN.sub(r"nfs://\1", line))
    if "rsync" in line:  # Elsewhere `a::b` is a name in Perl, C++ or apt.conf.
        line = _RSYNC_MODULE.sub(_format_origin, line)
    return _SMB_SHARE.sub(_format_origin, line)


def _format_origin(found: re.Match[str]) -> str:
    """Return the start of a URL on a host. Words have no scheme, so any will do."""
    if _NOT_REMOTE.fullmatch(found[1]):
        return found[0]
    host = "$host" if "$" in found[1] else found[1]
    return f" nfs://{host}/"
