"""Recognizes an HTML page by its beginning. Pure.

A match holds back a boot set, so an XML document of any other kind must not match.
"""

import codecs
import re

_PAGE_START = re.compile(
    rb"""
    (?:HTTP/[\d.]+\ \d{3}(?>.*?\r?\n\r?\n))*+  # the headers that `curl -i` saves
    (?:\xef\xbb\xbf)?
    (?:\s | <!--(?>.*?-->) | (?P<xml><\?xml(?>.*?>)))*+
    <(?:
        (?:!doctype\s+)?html[\s>]
        | (?(xml)(?!)|(?:(?:head|body|title|h1)[\s>] | meta\s+(?:http-equiv|charset)= | a\s+href=))
    )""",
    re.IGNORECASE | re.VERBOSE | re.DOTALL,
)
"""HTML may leave out its outer elements, but XHTML may not. Nothing backtracks, so the time is linear."""


def is_html_page(start: bytes) -> bool:
    """Return whether a file that begins with these bytes is an HTML or XHTML page."""
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        start = start.decode("utf-16", "replace").encode()
    return _PAGE_START.match(start) is not None
