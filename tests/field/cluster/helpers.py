"""Helpers that the tests of clusters share."""

from tests.support.heads import Head


def own_record(head: Head) -> dict[str, object]:
    record: dict[str, object] = head.api("GET", "/head/self").data[head.uid]
    return record


def url_of(head: Head, asked: Head) -> str:
    return str(asked.api("GET", "/heads").data[head.uid]["url"])
