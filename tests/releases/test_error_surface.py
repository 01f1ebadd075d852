"""An error code is found however it is passed, or else its place is reported."""

import pytest

from tests.releases.error_surface import find_error_codes

REFUSE = "def refuse(reason, word):\n    return Conflict(reason, code=word)\n"


def search(tree, source):
    (tree / "agent").mkdir()
    (tree / "agent/names.py").write_text("GONE = 'gone'\nOTHER = 'other'")
    (tree / "agent/feature.py").write_text(source)
    return find_error_codes(tree)


@pytest.mark.parametrize(
    "source",
    [
        "Conflict('why', code='gone')",
        "Conflict('why', code=GONE)",
        "Conflict('why', code=err.code or names.GONE)",
        "Conflict('why', **{'code': 'gone'})",
        "err.code = 'gone'",
        "body['code'] = 'gone'",
        "class Gone(Conflict):\n    default_code = 'gone'",
        "def check():\n    word = None if well else 'gone'\n    raise Conflict('why', code=word)\n"
        "def other():\n    word = 'other'",
        f"{REFUSE}refuse('why', 'gone')",
        f"{REFUSE}refuse('why', word='gone')",
        f"{REFUSE}partial(refuse, 'why', GONE)",
        f"{REFUSE}def outer(cause):\n    refuse('why', cause)\nouter('gone')",
        "def refuse(reason, word='gone'):\n    return Conflict(reason, code=word)",
        "class Gone:\n    def __init__(self, word):\n        super().__init__('why', code=word)\nGone('gone')",
        "class Service:\n    def refuse(self, word):\n        raise Conflict('why', code=word)\nservice.refuse('gone')",
    ],
)
def test_a_code_is_found(tmp_path, source):
    assert search(tmp_path, source) == ({"gone"}, [])


@pytest.mark.parametrize("value", ["f'{kind}-gone'", "CODES[kind]", "choose()", "unknown", "*pair"])
def test_a_code_of_unknown_origin_is_reported(tmp_path, value):
    assert search(tmp_path, f"{REFUSE}refuse('why', {value})").untraced == [f"agent/feature.py:3: {value}"]
