"""A client for etcd's v3 JSON gateway: short attempts, and another member if one does not answer."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from io import BytesIO
from typing import Any

import aiohttp
import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.clock import Clock
from agent.base.errors import AgentError, Unavailable
from agent.base.text.advice import Message, Text, command, ctl
from agent.config.system_files import ETCD_UNIT
from agent.records.etcd.attempts import Attempts
from agent.records.etcd.endpoints import Endpoints
from agent.records.etcd.errors import NoQuorum, RequestDenied, RetryElsewhere, error_from_response
from agent.records.etcd.messages import (
    Alarm,
    AlarmsResponse,
    EtcdResponse,
    KeyValue,
    ListedMember,
    MembersResponse,
    RangeResponse,
    RequestBody,
    ResponseHeader,
    StatusResponse,
    TxnResponse,
    VersionResponse,
    range_request,
)
from agent.records.etcd.tls import TlsOptions, TlsProvider
from agent.tls.client_errors import CLIENT_ERRORS, Failure, classify_error, describe_error

ATTEMPT_TIMEOUT = 1.0
"""Seconds that one member has to answer a small request. Then the client asks another member too."""
MIN_BYTES_PER_SECOND = 2**20
"""A member has one more second for each of these bytes of a request."""
CALL_TIMEOUT = 5.0
"""Seconds in which some member must answer. The election of a leader takes 2 to 3 seconds."""
COMMIT_TIMEOUT = 7.0
"""Seconds in which some member must answer a write. etcd allows itself 5 s and two election timeouts."""
RETRY_DELAY = 0.1
"""Seconds until the next attempt after every member has failed."""
DENIAL_TTL = 1.0
"""Seconds until the client asks a member again after a denial by HTTP or TLS, as when either head was removed."""
MEMBER_CHANGE_TIMEOUT = 5.0
"""Seconds for an attempt to change the members or the leader."""
KEEPALIVE_TIMEOUT = 3.0
"""Seconds that an idle connection stays open. aiohttp uses its connections in turn, so with more time the periodic
quorum check would keep spare ones open for ever."""
PAGE_SIZE = 500
"""Keys in one response when a range is read in pages."""
PAGE_TIMEOUT = 10.0
"""Seconds for one page. All records together have about 16 MiB (`agent.records.change_checks`)."""
_STREAMED_BODY_SIZE = 2**18
"""Bytes above which aiohttp gets the body as a file, because it sends a file in pieces."""
_ACTIVE_PEER = re.compile(rb'\netcd_network_active_peers\{[^}]*Remote="([0-9a-f]+)"[^}]*\} [1-9]')
_REQUIRE_LEADER = {"Grpc-Metadata-Hasleader": "true"}
"""clientv3's WithRequireLeader: a member without a leader refuses at once. etcd logs each request that times out."""


def first_client_url(member: ListedMember) -> str | None:
    """Return the URL that a member advertises. None if it has never run."""
    return next(iter(member.client_urls), None)


def time_to_send(body: RequestBody) -> float:
    """Return the seconds that an attempt gets in addition for the size of its request."""
    return len(msgspec.json.encode(body)) / MIN_BYTES_PER_SECOND


class EtcdClient:
    """Sends requests to the members of one etcd cluster.

    The first response sets `cluster_id` unless the caller gives it. Other clusters are refused.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        tls: TlsProvider,
        clock: Clock,
        *,
        cluster_id: int | None = None,
        member_url: Callable[[ListedMember], str | None] = first_client_url,
    ) -> None:
        self.endpoints = Endpoints(endpoints, clock)
        self.cluster_id = cluster_id
        self.member_url = member_url
        """Returns the URL that reaches a certain member. None if it is not known."""
        self._tls_provider = tls
        self.clock = clock
        self._session: aiohttp.ClientSession | None = None
        self._denials: dict[str, tuple[float, str]] = {}
        """Time and reason of each URL's last denial."""
        self._is_waiting_for_leader = False
        """The last call that needs a leader has failed. Before that, an attempt waits for a short election."""

    async def close(self) -> None:
        """Close the connections."""
        session, self._session = self._session, None
        if session is not None:
            await session.close()

    # --- Any member ---

    async def call[A: EtcdResponse](
        self,
        path: str,
        body: RequestBody,
        kind: type[A],
        *,
        deadline: float = CALL_TIMEOUT,
        attempt: float = ATTEMPT_TIMEOUT,
    ) -> A:
        """Ask one member after the other until one answers. Raises NoQuorum after `deadline` seconds.

        A member may execute the request although its response is lost, so only send what may be executed twice.
        """
        ends = self.clock.monotonic() + deadline
        attempts = Attempts(
            self.endpoints, lambda url: self.call_member(url, path, body, kind, seconds=deadline + attempt)
        )
        try:
            return await attempts.first_answer(attempt + time_to_send(body), partial(self.wait_to_retry, ends))
        except RetryElsewhere as err:
            self._is_waiting_for_leader |= _is_read_through_leader(path, body)
            raise NoQuorum(no_quorum_reason(err.message)) from err

    async def wait_to_retry(self, ends: float) -> bool:
        """Return whether there is time for another attempt before `ends`. Sleeps first if every member has failed."""
        if not self.endpoints.is_healthy(self.endpoints.best):
            await asyncio.sleep(RETRY_DELAY)
        return self.clock.monotonic() < ends

    async def range(self, key: bytes, end: bytes | None = None, **options: Any) -> RangeResponse:
        """Read a key, or the keys up to `end`. Options as for `range_request`. Raises NoQuorum, Compacted."""
        return await self.call("kv/range", range_request(key, end, **options), RangeResponse)

    async def read_pages(self, begin: bytes, end: bytes, url: str = "", **options: Any) -> AsyncIterator[KeyValue]:
        """Read a range in pages, from any member or from the one at `url`."""
        more = True
        while more:
            body = range_request(begin, end, limit=PAGE_SIZE, **options)
            if url:
                page = await self.call_member(url, "kv/range", body, RangeResponse, seconds=PAGE_TIMEOUT)
            else:
                page = await self.call("kv/range", body, RangeResponse, attempt=PAGE_TIMEOUT)
            for kv in page.kvs:
                yield kv
                begin = kv.key + b"\0"
            more = page.more

    async def txn(self, compare: Sequence[RequestBody], success: Sequence[RequestBody]) -> TxnResponse:
        """Execute a transaction that may be executed twice."""
        return await self.call("kv/txn", {"compare": compare, "success": success}, TxnResponse, deadline=COMMIT_TIMEOUT)

    async def members(self) -> tuple[ListedMember, ...]:
        """Return all members. A member answers this without a quorum too."""
        return (await self.call("cluster/member/list", {}, MembersResponse)).members

    async def alarms(self) -> tuple[Alarm, ...]:
        """Return the active alarms."""
        return (await self.call("maintenance/alarm", {"action": "GET"}, AlarmsResponse)).alarms

    # --- One member ---

    async def call_member[A: EtcdResponse](
        self, url: str, path: str, body: RequestBody, kind: type[A], *, seconds: float = ATTEMPT_TIMEOUT
    ) -> A:
        """Ask the member at `url` once. Raises RetryElsewhere if it fails, other errors if etcd refuses."""
        data = msgspec.json.encode(body)
        is_probe = self._is_waiting_for_leader and _is_read_through_leader(path, body)
        with self._report_failure(url):
            async with (
                asyncio.timeout(seconds + len(data) / MIN_BYTES_PER_SECOND),
                self._post(url, path, data, _REQUIRE_LEADER if is_probe else None) as response,
            ):
                answer = msgspec.json.decode(await response.read(), type=kind, strict=False)
            self.check_cluster(url, answer.header)
        if is_probe:
            self._is_waiting_for_leader = False
        if kind is not StatusResponse:  # A member whose disk hangs answers this too.
            self.endpoints.mark_healthy(url)
        return answer

    async def list_connected_peers(self, url: str, seconds: float) -> set[int]:
        """Return the ids of the members that are connected to the one at `url`. Raises Unavailable.

        Only etcd's metrics have this. It drops a connection after five silent seconds.
        """
        uncompressed = {"Accept-Encoding": "identity"}
        try:
            async with (
                asyncio.timeout(seconds),
                self.session.get(f"{url}/metrics", headers=uncompressed, **self.tls_options(url)) as answer,
            ):
                metrics = await answer.read()
        except (OSError, aiohttp.ClientError) as err:
            raise Unavailable(f"cannot read the metrics of etcd: {describe_error(err)}") from err
        return {int(member_id, 16) for member_id in _ACTIVE_PEER.findall(metrics)}

    async def status(self, url: str, seconds: float = ATTEMPT_TIMEOUT) -> StatusResponse:
        """Return the state of one member. Raises Unavailable."""
        return await self.call_member(url, "maintenance/status", {}, StatusResponse, seconds=seconds)

    async def statuses(self, members: Sequence[ListedMember]) -> dict[int, StatusResponse]:
        """Return the state of each member that answers, by its id."""
        found = {}
        for member in members:
            if url := self.member_url(member):
                with contextlib.suppress(AgentError):
                    found[member.id] = await self.status(url)
        return found

    async def change_members(self, url: str, action: str, **body: object) -> None:
        """Add, promote, update or remove a member. `url` is that of a member: no agent forwards this request.

        etcd refuses it for some seconds after another change.
        """
        await self.call_member(url, f"cluster/member/{action}", body, EtcdResponse, seconds=MEMBER_CHANGE_TIMEOUT)

    async def move_leader(self, leader_url: str, member: int) -> None:
        """Make another member the leader. Only the present leader accepts this."""
        body = {"targetID": str(member)}
        path = "maintenance/transfer-leadership"
        await self.call_member(leader_url, path, body, EtcdResponse, seconds=MEMBER_CHANGE_TIMEOUT)

    async def cluster_version(self, url: str) -> str:
        """Return the version that all members support, such as 3.5.0. Raises Unavailable."""
        with self._report_failure(url):
            async with (
                asyncio.timeout(ATTEMPT_TIMEOUT),
                self.session.get(f"{url}/version", **self.tls_options(url)) as response,
            ):
                return msgspec.json.decode(await response.read(), type=VersionResponse).cluster

    async def wait_until_ready(self, url: str, seconds: float) -> None:
        """Wait until a new member answers. Raises Unavailable (`not-ready`)."""
        try:
            async with asyncio.timeout(seconds):
                while True:
                    with contextlib.suppress(AgentError):
                        await self.status(url)
                        return
                    await asyncio.sleep(RETRY_DELAY)
        except TimeoutError:
            waited = f"{seconds:g}"
            reason = Message(
                t"the new etcd member is not ready after {waited} s: see "
                t"`{command('journalctl', '-u', ETCD_UNIT, root=True)}`"
            )
            raise Unavailable(reason, code="not-ready") from None

    @contextlib.asynccontextmanager
    async def stream(self, url: str, path: str, body: RequestBody) -> AsyncIterator[AsyncIterator[bytes]]:
        """Open a stream of one member and return its chunks. Raises RetryElsewhere if it does not open in time."""
        async with contextlib.AsyncExitStack() as stack:
            with self._report_failure(url):
                async with asyncio.timeout(ATTEMPT_TIMEOUT):
                    response = await stack.enter_async_context(self._post(url, path, msgspec.json.encode(body)))
            yield response.content.iter_any()

    @contextlib.asynccontextmanager
    async def _post(
        self, url: str, path: str, data: bytes, headers: Mapping[str, str] | None = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        denied_at, reason = self._denials.get(url, (-DENIAL_TTL, ""))
        if self.clock.monotonic() - denied_at < DENIAL_TTL:
            raise RequestDenied(reason, sent=False)
        content = BytesIO(data) if len(data) > _STREAMED_BODY_SIZE else data
        options = self.tls_options(url)
        async with self.session.post(
            f"{url}/v3/{path}", data=content, headers=headers, allow_redirects=False, **options
        ) as response:
            if response.status != 200:
                error = error_from_response(response.status, await response.read())
                if isinstance(error, RequestDenied):
                    self._denials[url] = self.clock.monotonic(), error.reason
                raise error
            yield response

    @contextlib.contextmanager
    def _report_failure(self, url: str) -> Iterator[None]:
        """Mark the member as failed if the request fails, and raise RetryElsewhere."""
        try:
            yield
        except RetryElsewhere:
            self.endpoints.mark_failed(url)
            raise
        except (*CLIENT_ERRORS, *JSON_ERRORS) as err:
            self.endpoints.mark_failed(url)
            reason = f"{url}: {describe_error(err)}"
            failure, _ = classify_error(err)
            if failure in (Failure.HANDSHAKE, Failure.WRONG_CERTIFICATE):
                self._denials[url] = self.clock.monotonic(), reason
            raise RetryElsewhere(reason, sent=not isinstance(err, aiohttp.ClientConnectorError)) from err

    def check_cluster(self, url: str, header: ResponseHeader) -> None:
        """Raise RetryElsewhere if the response came from another cluster."""
        if self.cluster_id is None and header.cluster_id:
            self.cluster_id = header.cluster_id
        if header.cluster_id not in (0, self.cluster_id):
            raise RetryElsewhere(
                f"the etcd at {url} belongs to another cluster ({header.cluster_id:x}, not {self.cluster_id:x}): "
                "check the endpoints, and whether its data were replaced",
                sent=True,
            )

    def tls_options(self, url: str) -> TlsOptions:
        """Return aiohttp's arguments for TLS. Raises RetryElsewhere if there is no URL or no valid certificate."""
        if not url:
            raise RetryElsewhere("no head with an etcd member is known", sent=False)
        try:
            return self._tls_provider(url)
        except Unavailable as err:
            raise RetryElsewhere(f"{url}: {err.reason}", sent=False) from err

    @property
    def session(self) -> aiohttp.ClientSession:
        """The HTTP session. Its connections are kept between requests."""
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=KEEPALIVE_TIMEOUT),
                timeout=aiohttp.ClientTimeout(),
                cookie_jar=aiohttp.DummyCookieJar(),
                auto_decompress=False,
            )
        return self._session


def _is_read_through_leader(path: str, body: RequestBody) -> bool:
    return path == "maintenance/alarm" or (path == "kv/range" and not body.get("serializable"))


def no_quorum_reason(reason: Text) -> Message:
    """Return the message for people: the last failure, and what to do."""
    return Message(
        t"cannot reach a quorum of the etcd members ({reason}). The agent continues when they are back. To see "
        t"why, and what to do if they will not come back, run `{ctl('doctor')}`"
    )
