"""Writes the tables of docs/metrics.md: `python -m tests.support.metrics_table`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from agent.app import metrics as collector
from agent.app.metrics_route import MetricsSnapshot
from tests.support.daemon import ROOT
from tests.support.exposition import RULES, rules
from tests.support.metrics_snapshot import full_snapshot

DOCUMENT = ROOT / "docs" / "metrics.md"
_SECTIONS = {
    "Heads": collector.head_metrics,
    "Services": collector.service_metrics,
    "Files": collector.file_metrics,
    "Database": collector.database_metrics,
    "HTTP": collector.http_metrics,
    "The agent": collector.agent_metrics,
}


@dataclass(frozen=True)
class MetricRow:
    """A metric as the document shows it."""

    name: str
    type: str
    labels: tuple[str, ...]
    help: str


def metrics() -> dict[str, list[MetricRow]]:
    """The agent's metrics by section."""
    snapshot = full_snapshot()
    return {title: list(_rows(title, snapshot)) for title in _SECTIONS}


def _rows(title: str, snapshot: MetricsSnapshot) -> Iterator[MetricRow]:
    for family in _SECTIONS[title](snapshot):
        name = family.name + ("_total" if family.type == "counter" else "")
        labels = tuple(label for label in family.samples[0].labels if label != "le")
        yield MetricRow(name, family.type, labels, family.documentation)


def metrics_table() -> str:
    """All metrics in Markdown."""
    lines = []
    for title, rows in metrics().items():
        lines += [f"### {title}", "", "| metric | type | labels | meaning |", "|---|---|---|---|"]
        for row in rows:
            labels = ", ".join(f"`{label}`" for label in row.labels)
            lines.append(f"| `{row.name}` | {row.type} | {labels} | {row.help} |")
        lines.append("")
    return "\n".join(lines).rstrip()


def alerts_table() -> str:
    """All alerts in Markdown."""
    lines = ["| alert | for | severity | meaning | what to do |", "|---|---|---|---|---|"]
    for rule in rules(RULES):
        texts = [rule[part].replace("|", "\\|") for part in ("description", "action")]
        lines.append(f"| {rule['alert']} | {rule.get('for', '0s')} | {rule['severity']} | {texts[0]} | {texts[1]} |")
    return "\n".join(lines).replace("{{ $labels.", "<").replace(" }}", ">")


def update_tables(text: str) -> str:
    """The document with current tables."""
    for name, table in (("metrics", metrics_table()), ("alerts", alerts_table())):
        begin, end = f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
        before, _, rest = text.partition(begin)
        text = f"{before}{begin}\n{table}\n{end}{rest.partition(end)[2]}"
    return text


if __name__ == "__main__":
    DOCUMENT.write_text(update_tables(DOCUMENT.read_text()))
