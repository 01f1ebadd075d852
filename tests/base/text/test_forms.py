"""Durations, sizes, uids, URLs and token files, as people write them."""

import contextlib
import json

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from agent.base.text import forms
from agent.base.text.forms import FormError
from agent.base.text.token_file import find_token

UID = "3f2a9c0e5b7d4e1f8a6b2c4d9e0f1a3b"
JWT = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJyb290IiwiZXhwIjoxfQ.c2ln-bmF0_dXJl"


@pytest.mark.parametrize(
    ("seconds", "texts"),
    [
        (5400, ["1h30m", "1h 30min", "1.5h", "90 Minutes", "1 hour, 30 mins", "5400", "1H30m", "1\u00a0hr 1800s"]),
        (604800, ["7 days", "1w", "1 week", "7D"]),
        (0.5, ["500ms", ".5", "0.5 sec", "500000us", "5e-1"]),
        (31557600, ["1y", "12 months"]),
    ],
)
def test_durations(seconds, texts):
    assert [forms.parse_duration(text) for text in texts] == [seconds] * len(texts)


@pytest.mark.parametrize(("size", "texts"), [(2**19, ["512k", "512 KiB", "512kb", "0.5M", ".5m", "524288 bytes"])])
def test_sizes(size, texts):
    assert [forms.parse_size(text) for text in texts] == [size] * len(texts)


@pytest.mark.parametrize(
    ("parse", "text", "cause"),
    [
        (forms.parse_duration, "5M", "minutes or months"),
        (forms.parse_duration, "1h 30M", "minutes or months"),
        (forms.parse_duration, "1h30", "30, has no unit"),
        (forms.parse_duration, "1,5h", "comma"),
        (forms.parse_duration, "2 fortnights", "not a unit"),
        (forms.parse_size, "1,024K", "comma"),
        (forms.parse_size, "2.048", "no fraction"),
    ],
)
def test_an_ambiguous_form_is_refused_with_its_cause(parse, text, cause):
    with pytest.raises(FormError, match=cause):
        parse(text)


@pytest.mark.parametrize(
    "text", [UID, UID.upper(), "3f2a9c0e-5b7d-4e1f-8a6b-2c4d9e0f1a3b\n", "{3F2A9C0E-5B7D-4E1F-8A6B-2C4D9E0F1A3B}"]
)
def test_uids(text):
    assert forms.normalize_uid(text) == UID


def test_a_name_is_not_changed_into_a_uid():
    for name in ("Rocky-9", "a-" * 32, "\N{KELVIN SIGN}" * 32):
        assert forms.normalize_uid(name) == name


@pytest.mark.parametrize("token", [JWT, "aaa.bbb.ccc", "opaque-0123"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    "text",
    [
        "@",
        "\r\n  @ \r\n\r\n",
        '"@"',
        "Bearer @\n",
        "Authorization: bearer @",
        "export CW_TOKEN='@'\n",
        '# {"access_token": "former"}\n@\n',
        f"TOKEN=@\nREFRESH_TOKEN={JWT}x\n",
        "token: @\nexpires: 2030-01-01\n",
        "# from head1.example.net\n@\n",
        "The token for head1.example.net:\n@\nIt expires in 7 days.\n",
        '{"token": "@", "expires": "2030-01-01T00:00:00Z"}',
        json.dumps({"data": {"token": {"token_type": "bearer", "refresh_token": f"{JWT}x", "access_token": "@"}}}),
        json.dumps({"token": "@", "refreshToken": f"{JWT}x"}),
        "USER=root\r\nTOKEN=@\r\n",
        "TOKEN=@ # for head1\nPROXY=\n",
        "TOKEN=@\nS3_BUCKET=\n",
        "REFRESH_TOKEN=\nTOKEN=@\n",
        json.dumps([{"access_token": "@", "id_token": f"{JWT}x"}], indent=2),
        "export TOKEN=@\nexport CW_REFRESH_TOKEN=other\n",
        """TOKEN=@\nLOGIN='{"auth": "eyJwdyI6InMifQ", "token": "@"}'\n""",
        '{"token": "Bearer @"}',
        "@\t# for head1\r\n",
        "export\tTOKEN='@';\n",
        "Bearer\t@",
        json.dumps({"token": "@", "permissions": ["HeadsRead"]}, indent=2),
    ],
)
def test_the_token_is_found_in_each_form(text, encoding, token):
    assert find_token(text.replace("@", token).encode(encoding)) == token


@pytest.mark.parametrize("text", ["@", "Token:\n@\nDone\n", "Authorization: Bearer @", "TOKEN='@'"])
@pytest.mark.parametrize("newline", ["\n", "\r\n  ", "\\\n"])
@pytest.mark.parametrize("width", [30, 64, 80])
def test_no_part_of_a_wrapped_token_is_taken(text, newline, width):
    token = JWT.ljust(JWT.rindex(".") + 87, "s")
    wrapped = newline.join(token[start : start + width] for start in range(0, len(token), width))
    with pytest.raises(FormError, match="on one line"):
        find_token(text.replace("@", wrapped).encode())


PLACES_OF_A_JWT = ["AUTH=@", 'AUTH="Bearer @"', "cw_jwt: @", "Access token: @", 'header = "Authorization: Bearer @"']


@pytest.mark.parametrize("place", PLACES_OF_A_JWT)
def test_a_jwt_can_have_any_name(place):
    assert find_token(f"USER=root\n{place}\n".replace("@", JWT).encode()) == JWT


@pytest.mark.parametrize("place", [*PLACES_OF_A_JWT, "@", "TOKEN=@"])
@pytest.mark.parametrize("other", ["VAULT_TOKEN=secret", "secret", "---", f"OLD={JWT}x"])
def test_nothing_else_is_taken_in_place_of_a_jwt(place, other):
    lines = [place.replace("@", JWT), other]
    for ordered in (lines, reversed(lines)):
        with pytest.raises(FormError, match="has 2 tokens"):
            find_token("\n".join(ordered).encode())


@pytest.mark.parametrize(
    "response",
    [
        {"success": True, "data": JWT},
        {"user": "root", "access": JWT, "refresh": f"{JWT}x"},
        {"auth-token": JWT, "refresh-token": f"{JWT}x"},
        {"id_token": f"{JWT}x", "access_token": JWT, "token": "other"},
        {"id-token": f"{JWT}x", "access-token": f"Bearer {JWT}"},
        {"data": [JWT, 3600], "permissions": ["HeadsRead"]},
        {"jwt": JWT, "session": "eyJhIjoxfQ", "csrf": {"token": "other"}},
    ],
    ids=range(7),
)
@pytest.mark.parametrize("indent", [None, 2])
def test_the_response_to_a_login_may_have_any_keys(response, indent):
    assert find_token(json.dumps(response, indent=indent).encode()) == JWT


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b" \n", "is empty"),
        (b"TOKEN=\n", "has no token"),
        (f"{JWT}\n{JWT}x\n".encode(), "has 2 tokens"),
        (b'{"success": false, "reason": "Invalid password"}', "has no token"),
        (f"\x1b[1;32m{JWT}\x1b[0m\n".encode(), "has no token"),
        (JWT.encode("utf-16"), "must be UTF-8"),
        (JWT.encode("utf-16-le"), "must be UTF-8"),
        (b"a" * 70000, "is larger"),
    ],
    ids=range(8),
)
def test_a_file_without_exactly_one_token_is_refused(content, cause):
    with pytest.raises(FormError, match=cause):
        find_token(content)


@pytest.mark.release
@seed(1)
@given(st.text("0123456789.,:-+ eEhmMsdkKiBnfa\u0663\n") | st.text())
def test_any_text_gives_a_value_or_a_value_error(text):
    for parse, kind in ((forms.parse_duration, float), (forms.parse_size, int), (forms.parse_boolean, bool)):
        with contextlib.suppress(ValueError):
            assert isinstance(parse(text), kind)
    assert forms.normalize_uid(forms.normalize_uid(text)) == forms.normalize_uid(text)
    assert all(forms.split_list(text))


@seed(1)
@given(
    st.binary()
    | st.lists(st.sampled_from([JWT, "token", "Bearer ", *':="{}#\n a.\u00e9'])).map("".join).map(str.encode)
)
def test_any_file_gives_a_token_that_fits_into_a_header_or_an_error(content):
    with contextlib.suppress(FormError):
        assert all("!" <= character <= "~" for character in find_token(content))
