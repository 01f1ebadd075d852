"""Inputs that get past a parser's first check: valid samples with a few changes, and fragments of its syntax."""

import copy
import json
import re

from hypothesis import strategies as st

_ODD_TEXTS = (
    *" \t\r\n\0\x0b\x1c\x85\u2028\ufeff\u200d\udce4\u00e4\u00b2\u0663\u0130\u2100\"'\\%#;,.:/@=-*?$[]{}()",
    *("", "..", "\r\n", "\n ", "0", "-1", "1e999", "nan", "9" * 25, "9" * 5000, "a" * 64, "xn--", "%00", "\\000"),
)
_ODD_BYTES = (b"", b"\0", b"\1", b"\x80", b"\xff", b"\xff" * 8, bytes(8), b"\xff\xfe", b"[" * 5000, b'{"a":' * 5000)
_ODD_VALUES = (None, True, 0, -1, 256, 2**63, 10**400, 0.5, 1e300, -1e300, [], {}, [[]], [None], [-1], {"": {}})


def _apply(original, edits):
    """Replace some short slices of a sequence."""
    result = original
    for position, length, replacement in edits:
        start = position % (len(result) + 1)
        result = result[:start] + replacement + result[start + length :]
    return result


def _edits(replacements):
    return st.lists(st.tuples(st.integers(0, 9999), st.integers(0, 3), replacements), max_size=4)


def texts(*samples):
    """Samples in which some words are replaced, or their words in any order."""
    split = [re.findall(r"\w+|\W", sample) for sample in samples]
    words = st.sampled_from(sorted({word for sample in split for word in sample}))
    fragments = st.one_of(words, st.sampled_from(_ODD_TEXTS), st.sampled_from(samples), st.characters())
    changed = st.builds(_apply, st.sampled_from(split), _edits(st.lists(fragments, max_size=2)))
    return st.one_of(changed, st.lists(fragments, max_size=12)).map("".join)


def lines(*samples):
    """Lines of a file in any order, most of them valid."""
    return st.lists(st.one_of(st.sampled_from(samples), texts(*samples)), max_size=8).map("\n".join)


def encoded(strategy):
    """Texts as a file has them, with bytes that are not UTF-8."""
    return strategy.map(lambda text: text.encode(errors="surrogatepass"))


def binaries(*samples):
    """Samples in which some bytes are replaced, inserted or removed."""
    replacements = st.one_of(st.sampled_from(_ODD_BYTES), st.binary(max_size=3))
    return st.builds(_apply, st.sampled_from(samples), _edits(replacements))


def overwritten(sample):
    """A sample in which some bytes are changed, and all stay at their offsets."""
    used = [offset for offset in range(len(sample)) if any(sample[max(offset - 7, 0) : offset + 8])]

    def overwrite(changes):
        result = bytearray(sample)
        for offset, byte in changes:
            result[offset] = byte
        return bytes(result)

    return st.lists(st.tuples(st.sampled_from(used), st.integers(0, 255)), max_size=4).map(overwrite)


def _places(value):
    """Yield each container in a JSON value with each of its keys."""
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from _places(value[key])


@st.composite
def values(draw, *samples):
    """JSON samples in which some values are missing, of another type, or odd."""
    result = copy.deepcopy(draw(st.sampled_from(samples)))
    for _ in range(draw(st.integers(0, 3))):
        if not (places := list(_places(result))):
            break
        container, key = places[draw(st.integers(0, len(places) - 1))]
        change = draw(st.sampled_from(("value", "text", "remove")))
        if change == "remove":
            del container[key]
        elif change == "text" and isinstance(container[key], str):
            replacements = st.sampled_from(_ODD_TEXTS)
            container[key] = _apply(container[key], draw(_edits(replacements))).encode(errors="replace").decode()
        else:
            container[key] = copy.deepcopy(draw(st.sampled_from((*_ODD_VALUES, "", "a"))))
    return result


def documents(*samples):
    """The JSON text of `values`, or that of a sample with damaged bytes."""

    def encode(value):
        return json.dumps(value).encode()

    return st.one_of(values(*samples).map(encode), binaries(*map(encode, samples)))
