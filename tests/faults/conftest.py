"""The fixture of all fault tests."""

import pytest

pytest.register_assert_rewrite("tests.faults.checks", "tests.faults.heads")

from tests.faults.heads import site  # noqa: E402, F401
