"""The value of an option that takes one URL."""

import re

from agent.ctl.display.output import print_usage_warning

_SCHEME = "[A-Za-z][A-Za-z0-9+.-]*://"
_LIST = re.compile(rf"[,;\s]{_SCHEME}|^(?:{_SCHEME})?[^/]*,|,\s|,/|,[\w-]+(?:\.[\w-]+)+/")
"""A second scheme, or a comma in the host, before a space, before a path or before another host."""


def warn_of_url_list(text: str) -> str:
    """Return the URL as it is, because a comma can be a part of it. Warn if it looks like several."""
    if _LIST.search(text.strip()):
        print_usage_warning(f"{text} is taken as one URL. Where a command takes several, repeat the option for each")
    return text
