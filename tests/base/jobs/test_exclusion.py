"""An operation releases only its own claim."""

import pytest

from agent.base.errors import Conflict
from agent.base.jobs.exclusion import Exclusion


def test_neither_a_refused_nor_an_earlier_operation_releases_a_claim():
    exclusion = Exclusion()
    with exclusion.claim("clean") as earlier:
        pass
    with exclusion.claim("restore"):
        earlier.release()
        with pytest.raises(Conflict, match="cannot load: another request, to restore,"), exclusion.claim("load"):
            pass
        assert exclusion.is_claimed
    assert not exclusion.is_claimed
