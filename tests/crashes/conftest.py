"""Lets the helpers' assertions show their values."""

import pytest

pytest.register_assert_rewrite("tests.crashes.heads", "tests.crashes.operations")
