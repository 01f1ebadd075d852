"""Which texts are HTML pages, and so hold back a boot set."""

import codecs

import pytest

from agent.files.file_kinds import DECLARED_SIZE_BYTES
from agent.images.validation.html_pages import is_html_page

NGINX = b"<html>\r\n<head><title>404 Not Found</title></head>\r\n<body>\r\n<center><h1>404 Not Found</h1></center>"
APACHE = b'<!DOCTYPE HTML PUBLIC "-//IETF//DTD HTML 2.0//EN">\n<html><head>\n<title>403 Forbidden</title>'
XML = b'<?xml version="1.0" encoding="UTF-8"?>\n'
XHTML = b'<html xmlns="http://www.w3.org/1999/xhtml" lang="en">'

PAGES = {
    "nginx": NGINX,
    "apache": APACHE,
    "haproxy": b"<html><body><h1>503 Service Unavailable</h1>\nNo server is available to handle this request.",
    "html 5": b'<!doctype html><meta charset="utf-8"><title>Error</title>',
    "upper case": b"<HTML><HEAD>\n<TITLE>Access Denied</TITLE>",
    "no html element": b"<h1>Not Found</h1><p>The requested resource was not found on this server.</p>",
    "only a head": b"<head><title>Document Moved</title></head>",
    "redirect": b'<a href="https://mirror.example/image">Found</a>.\n',
    "login": b'<meta http-equiv="refresh" content="0; url=/login">',
    "bom": codecs.BOM_UTF8 + APACHE,
    "utf-16": codecs.BOM_UTF16_LE + APACHE.decode().encode("utf-16-le"),
    "utf-16 big-endian": codecs.BOM_UTF16_BE + APACHE.decode().encode("utf-16-be"),
    "blank lines": b"\r\n \t\n" * 2000 + NGINX,
    "comments": b"<!-- a\n<b> -- c -->\n<!--[if IE]><p><![endif]-->" + NGINX,
    "xhtml": XML + b'<!DOCTYPE html\n  PUBLIC "-//W3C//DTD XHTML 1.0 Strict//EN">' + XHTML,
    "xhtml without a doctype": codecs.BOM_UTF8 + XML + b'<?xml-stylesheet href="a.css"?><!-- a -->\n' + XHTML,
    "with headers": b"HTTP/1.1 302 Found\r\nLocation: /a\r\n\r\nHTTP/2 404 \r\nserver: nginx\r\n\r\n" + NGINX,
}
OTHERS = {
    "xml": XML + b"<domain><title>compute</title><html>no</html></domain>",
    "xml after a comment": b"<!-- <html> --><image/><!-- b --><html>",
    "xml with a doctype": XML + b'<!DOCTYPE image SYSTEM "image.dtd"><image/>',
    "xml with a root that html has too": XML + b"<body><file>a</file></body>",
    "longer name": b"<html-report><header/></html-report>",
    "longer doctype": b"<!DOCTYPE htmlbook><htmlbook/>",
    "meta": b'<meta name="compute"><size>3</size></meta>',
    "s3": XML + b"<Error><Code>AccessDenied</Code></Error>",
    "json": b'{"message": "<html>"}',
    "json with headers": b'HTTP/1.1 200 OK\r\n\r\n{"a": 1}\r\n\r\n<html>',
    "script": b"#!/bin/sh\ncat <<EOF\n<html>",
    "plain": b"404: Not Found",
    "open comment": b"<!-- <html>",
    "only comments": b"<!---->" * (DECLARED_SIZE_BYTES // 7),
    "empty": b"",
}


@pytest.mark.parametrize("name", [*PAGES, *OTHERS])
def test_a_page_is_known_by_its_first_element(name: str) -> None:
    assert is_html_page((PAGES | OTHERS)[name]) is (name in PAGES)
