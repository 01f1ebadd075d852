"""What the doctor says about Python and both OpenSSLs."""

import json
import re

import pytest

from agent.app.runtime_versions import describe_runtime

BOTH = "Python N, OpenSSL N for TLS, and OpenSSL N for keys"


def sbom(*references):
    parts = [{"name": "python"}, *({"bom-ref": reference} for reference in references)]
    return json.dumps({"metadata": {"component": {"version": "1-2"}}, "components": parts})


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (None, BOTH),
        ('{"cut', BOTH),
        ("[]", BOTH),
        (sbom("cryptography/openssl", "python/openssl"), f"package 1-2 carries {BOTH}"),
        (
            sbom("cryptography/openssl"),
            "package 1-2 carries Python N, and OpenSSL N for keys. TLS uses the system's OpenSSL N",
        ),
    ],
)
def test_it_names_both_openssls_and_what_a_package_carries(tmp_path, content, expected):
    if content:
        (tmp_path / "sbom").write_text(content)

    assert re.sub(r"\d+\.\d+\.\d+", "N", describe_runtime(tmp_path / "sbom")) == expected
