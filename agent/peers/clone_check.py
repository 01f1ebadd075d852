"""Detects that this machine is a copy of another head. A copy has the uid and the keys of the original."""

from urllib.parse import urlsplit

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import Conflict, Unavailable
from agent.base.host.addresses import own_addresses
from agent.base.text.advice import Message, command, head
from agent.peers.http import client_session, send_request
from agent.tls.client_contexts import member_context
from agent.tls.cluster_members import Head
from agent.tls.identity import HeadIdentity, https_url

_TIMEOUT = 3.0
"""Seconds."""


async def check_not_cloned(
    disks: Disks, identity: HeadIdentity, record: Head, run_id: str, clock: Clock, next_step: str
) -> None:
    """Raise Conflict if another machine answers as this head, at the address in this head's record.

    The other agent logs the request. `next_step` says what follows when that machine is off.
    """
    url = record.url
    if url is not None and url == identity.url:  # A copy has the same `[api] url`.
        url = https_url(record.addresses[0], urlsplit(url).port or 443) if record.addresses else None
    if url is None or urlsplit(url).hostname in own_addresses():
        return
    context = await disks.state.run(member_context, identity, {identity.uid: record}, clock.now)
    path = f"/head/peerurl?uid={identity.uid}"
    async with client_session(context, _TIMEOUT, identity.uid) as client:
        try:
            answer = await send_request(
                client, "the original", url, "GET", path, None, timeout=_TIMEOUT, headers={}, largest=65536
            )
        except Unavailable:
            return
    if isinstance(answer.data, dict) and answer.data.get("run") == run_id:
        return  # A former name of this machine still leads to this agent.
    wipe_state = command("find", "/var/lib/clusterware-head-agent/", "-mindepth", "1", "-delete", root=True)
    raise Conflict(
        Message(
            t"another machine runs as {head(identity.uid, 'head ')}, at {url}. This machine, at "
            t"{identity.address}, seems to be a copy of it. To use the copy as a new head, run `{wipe_state}`, set "
            t"another [head] uid, and start the agent. If the copy replaces the other machine, switch that machine "
            t"off. {next_step}"
        ),
        code="copy",
    )
