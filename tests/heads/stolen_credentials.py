"""The credentials of a head on another machine, to check that they become invalid."""

from dataclasses import dataclass
from pathlib import Path

from tests.support.booted.tls_client import TlsClient
from tests.support.heads import Head, Host
from tests.support.heads.cluster import Cluster


@dataclass
class StolenCredentials:
    """A head's certificate and a token that it signed, each over an open connection to every other head."""

    head: Head
    by_certificate: list[TlsClient]
    by_token: list[TlsClient]

    @classmethod
    def of(cls, head: Head, cluster: Cluster, thief: Host, directory: Path) -> StolenCredentials:
        """Copy the credentials to a machine, and connect from there to all other heads."""
        certificate = directory / f"{head.name}.pem"
        certificate.write_text(head.path("/var/lib/clusterware-head-agent/head.pem").read_text())
        token, others = cluster.token(head), cluster.others(head)
        return cls(
            head,
            [TlsClient(thief, other, certificate) for other in others],
            [TlsClient(thief, other, token=token) for other in others],
        )

    def opens_everything(self) -> bool:
        """Return whether every head accepts them."""
        return set(self._answers()) == {200}

    def opens_nothing(self) -> bool:
        """Return whether every head refuses them."""
        return set(self._answers()) <= {401, 403}

    def close(self) -> None:
        """End the connections."""
        for talk in (*self.by_certificate, *self.by_token):
            talk.close()

    def _answers(self) -> list[int]:
        certified = [talk.ask("GET", "/api/v1/head/services").status for talk in self.by_certificate]
        return certified + [talk.ask("GET", "/api/v1/heads").status for talk in self.by_token]
