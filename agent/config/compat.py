"""Retired keys. A file that has one gets a warning, so that an upgrade does not stop the agent."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.base.text.advice import Message, Text, ctl
from agent.config.values import PATH, ValueType, duration, list_of, one_of

RETIRED_KEYS: dict[str, dict[str, ValueType[Any]]] = {
    "access": {"known_heads": list_of(one_of("certificate", "address").parse, "certificate or address")},
    "database": {"engine": one_of("auto", "sqlite", "etcd"), "path": PATH, "tombstone_ttl": duration(86400)},
}


@dataclass(frozen=True, slots=True)
class RetiredKeys:
    """The values of the retired keys. None: the file does not have the key."""

    engine: str | None = None
    path: Path | None = None
    """The SQLite file whose records are imported."""
    tombstone_ttl: float | None = None
    known_heads: tuple[str, ...] | None = None
    has_addresses: bool = False
    """The file also sets `[access] addresses`, which then decides alone."""

    @property
    def addresses(self) -> str | None:
        """The value of `[access] addresses` that `known_heads` stands for."""
        if self.known_heads is None or self.has_addresses:
            return None
        return "read" if "address" in self.known_heads else "none"

    @property
    def trusts_heads_without_ca(self) -> bool:
        """True if a head whose record has no `ca_pem` may send changes from its address."""
        return self.addresses == "read"

    def warnings(self) -> list[Text]:
        """Return a sentence for each retired key in the file, with what to do."""
        found: list[Text] = []
        if self.known_heads is not None:
            found.append(f"[access] known_heads is retired{self._known_heads_advice()}")
        if self.engine is not None:
            migrate = Message(t". To move a single head to etcd, run: {ctl('database', 'migrate', root=True)}")
            advice = migrate if self.engine == "etcd" else ""
            found.append(Message(t"[database] engine is retired and has no effect: remove it{advice}"))
        if self.path is not None:
            found.append(
                "[database] path is retired. The agent moves that database into its state directory at its first "
                "start: remove the key after that"
            )
        if self.tombstone_ttl is not None:
            found.append("[database] tombstone_ttl is retired and has no effect: remove it")
        return found

    def _known_heads_advice(self) -> str:
        if self.addresses is None:
            return " and has no effect beside addresses: remove it"
        if self.trusts_heads_without_ca:
            return (
                ". With `address`, every user of a head without ca_pem may send changes: give each head a ca_pem, "
                "then remove the key"
            )
        return ": replace it by `addresses = none`"
