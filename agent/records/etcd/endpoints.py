"""The choice of the etcd member to ask."""

from collections.abc import Iterable, Mapping, Sequence

from agent.base.clock import Clock
from agent.records.etcd.messages import ListedMember
from agent.records.etcd.tls import proxy_url
from agent.tls.cluster_members import Head

RETRY_AFTER = 5.0
"""Seconds after which a member that failed is tried again."""


def preferred_urls(
    self_uid: str, own_url: str | None, heads: Mapping[str, Head], members: Sequence[ListedMember]
) -> list[str]:
    """Return the URLs to ask: this head's member (`own_url`), the heads with a vote, and then all others.

    If this head's member is a learner, it is last: a learner refuses most requests.

    The records decide only the order. They may be outdated, and a head without a peer URL may hold the last member.
    """
    voters = sorted(heads.keys() & {member.name for member in members if not member.learner})
    rest = sorted(heads.keys() - voters)
    # Each head without a vote begins at another voter, so that the voters share their requests evenly.
    first = sum(uid < self_uid for uid in rest) % max(1, len(voters))
    others = [heads[uid] for uid in (*voters[first:], *voters[:first], *rest) if uid != self_uid]
    others.sort(key=lambda head: not head.peer_url)
    urls = [proxy_url(head.url) for head in others if head.url]
    if own_url is None:
        return urls
    is_learner = any(member.learner and member.name == self_uid for member in members)
    return [*urls, own_url] if is_learner else [own_url, *urls]


class Endpoints:
    """The client URLs of etcd in the order of preference."""

    def __init__(self, urls: Iterable[str], clock: Clock) -> None:
        self.all: tuple[str, ...] = ()
        self._failed_at: dict[str, float] = {}
        self._clock = clock
        self.replace(urls)

    def replace(self, urls: Iterable[str]) -> None:
        """Use these URLs from now on."""
        self.all = tuple(dict.fromkeys(url.rstrip("/") for url in urls))
        self._failed_at = {url: when for url, when in self._failed_at.items() if url in self.all}

    @property
    def best(self) -> str:
        """The first healthy URL, or the one that failed first if none is healthy. Empty if there are no URLs."""
        healthy = next(filter(self.is_healthy, self.all), None)
        return healthy or min(self.all, key=lambda url: self._failed_at[url], default="")

    def is_healthy(self, url: str) -> bool:
        """Return whether the member has not failed in the last seconds."""
        failed_at = self._failed_at.get(url)
        return url in self.all and (failed_at is None or self._clock.monotonic() - failed_at >= RETRY_AFTER)

    def mark_failed(self, url: str) -> None:
        """Prefer other members for some seconds."""
        if url in self.all:
            self._failed_at[url] = self._clock.monotonic()

    def mark_healthy(self, url: str) -> None:
        """Forget earlier failures of the member."""
        self._failed_at.pop(url, None)
