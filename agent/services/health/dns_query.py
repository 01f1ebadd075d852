"""The messages of a health check by DNS. This module is imported at the first such check."""

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype

from agent.config.check_targets import DNS_TYPES
from agent.services.health.check_state import ProbeResult

for _kind in DNS_TYPES:  # Otherwise dnspython would import their modules on the event loop.
    dns.rdata.get_rdata_class(dns.rdataclass.IN, dns.rdatatype.from_text(_kind))  # type: ignore[no-untyped-call]


class DnsQuery:
    """One query for the records of a name."""

    def __init__(self, name: str, kind: str) -> None:
        self._name = name
        self._kind = kind
        self._query = dns.message.make_query(name, kind)
        self.packet = self._query.to_wire()

    def read_answer(self, packet: bytes) -> ProbeResult | None:
        """Return the result of the check. None if the packet is not the answer to this query."""
        try:
            answer = dns.message.from_wire(packet, ignore_trailing=True, continue_on_error=True)
        except dns.exception.DNSException:
            return None
        if not self._query.is_response(answer):
            return None
        if answer.rcode() != dns.rcode.NOERROR:
            code = dns.rcode.to_text(answer.rcode())
            return ProbeResult(f"it answers {code} for {self._name}", restart_may_help=False)
        is_truncated = answer.flags & dns.flags.TC  # The name has more records than fit into a packet.
        if is_truncated or any(records.rdtype == self._query.question[0].rdtype for records in answer.answer):
            return ProbeResult()
        return ProbeResult(f"it has no {self._kind} record for {self._name}", restart_may_help=False)
