"""The line of a successful request to change something. It names objects and fields, and no other value.

The line says that something was done only if the handler has done it: see `RequestContext.record_outcome`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from agent.log.sentence import Wording


@dataclass(frozen=True, slots=True)
class Audit:
    """The words of a route's audit line. Each is a template of `agent.log.sentence`, and can name `audit_fields`."""

    verb: str
    past_tense: str
    target: str
    remainder: str = "skipped"
    """The words after the number of targets that stayed as they were. Some of them may no longer exist."""

    def choose_wording(self, facts: Mapping[str, Any]) -> Wording:
        """Return the wording for the outcome of a request."""
        if "forwarded_to" in facts and "changed" not in facts:  # Only the journal of that head has the outcome.
            return Wording("Change forwarded", f"{{caller}} asked {{forwarded_to}} to {self.verb} {self.target}")
        remainder = f"<, on {{forwarded_to}}><{{kept:if}}; {{kept}} {self.remainder}>"
        if facts.get("changed"):
            return Wording("Change applied", f"{{caller}} {self.past_tense} {self.target}{remainder}")
        return Wording("Nothing changed", f"{{caller}} asked to {self.verb} {self.target}{remainder}")
