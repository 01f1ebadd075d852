"""The demo marks what it cuts from an answer."""

import json

import pytest

from tests.demo.screen import format_json, shorten


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ({"a": 1}, '{"a": 1}'),
        ({"x": 0, "a": 1, "y": 2}, '{"a": 1, ...}'),
        ({"a": [{"b": None, "x": 0}, {"b": "..."}]}, '{"a": [{"b": null, ...}, {"b": "..."}]}'),
        ({"a": {"x": 0}, "b": {}}, '{"a": {...}, "b": {}}'),
    ],
)
def test_each_cut_is_marked(value, expected):
    assert format_json(shorten(value, {"a", "b"})) == expected


def test_a_whole_answer_is_json():
    value = {"data": [{"name": "n" * 70, "text": 'a "b"\n' * 30, "none": []}] * 3}

    assert json.loads(format_json(value)) == value
