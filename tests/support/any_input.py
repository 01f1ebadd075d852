"""Property tests of parsers: for any input, a parser returns or raises its declared error."""

import functools
import os
import time

import pytest
from hypothesis import given, settings

from tests.support.examples import scale_examples

SECONDS = float(os.environ.get("PARSER_SECONDS", "0"))
"""For so long each test tries new inputs. Without it, every run tries the same few."""


def for_any(*strategies, examples=100, **named_strategies):
    """Decorate a test as `hypothesis.given` does, and mark it `parser`."""

    def decorate(test):
        with_inputs = given(*strategies, **named_strategies)(test)
        if not SECONDS:
            return pytest.mark.parser(settings(derandomize=True, max_examples=scale_examples(examples))(with_inputs))
        one_round = settings(max_examples=10 * examples, database=None)(with_inputs)

        @functools.wraps(one_round)
        def until_the_time_is_up(*args, **kwargs):
            end = time.monotonic() + SECONDS
            while time.monotonic() < end:
                one_round(*args, **kwargs)

        return pytest.mark.parser(pytest.mark.timeout(SECONDS + 600)(until_the_time_is_up))

    return decorate
