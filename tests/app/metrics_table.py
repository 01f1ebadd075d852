"""Writes the tables of docs/reference/metrics.md: `python -m tests.app.metrics_table`."""

import asyncio
import re
from collections.abc import Iterator
from dataclasses import dataclass

from agent.web.metrics.exposition import MetricSource, collect_metrics
from tests.app.metrics_snapshot import metric_sources
from tests.support.agents.daemon import ROOT
from tests.support.web.exposition import RULES, rules

DOCUMENT = ROOT / "docs" / "reference" / "metrics.md"


@dataclass(frozen=True)
class MetricRow:
    """A metric as the document shows it."""

    name: str
    type: str
    labels: tuple[str, ...]
    help: str


def metrics() -> dict[str, list[MetricRow]]:
    """The agent's metrics by section."""
    return {title: list(_rows(sources)) for title, sources in metric_sources().items()}


def _rows(sources: list[MetricSource]) -> Iterator[MetricRow]:
    for family in asyncio.run(collect_metrics(sources)):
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
    """All alerts in Markdown. Their descriptions and commands stay in the rules."""
    lines = ["| alert | for | severity | summary |", "|---|---|---|---|"]
    for rule in rules(RULES):
        summary = re.sub(r"\{\{.*?\}\}", _placeholder, rule["summary"])
        lines.append(f"| {rule['alert']} | {rule.get('for', '0s')} | {rule['severity']} | {summary} |")
    return "\n".join(lines)


def _placeholder(template: re.Match[str]) -> str:
    """Return the template's first label in capitals, or N for the alert's value."""
    label = re.search(r"\$labels\.(\w+)", template[0])
    return label[1].upper() if label else "N"


def update_tables(text: str) -> str:
    """The document with current tables."""
    for name, table in (("metrics", metrics_table()), ("alerts", alerts_table())):
        begin, end = f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
        before, _, rest = text.partition(begin)
        text = f"{before}{begin}\n{table}\n{end}{rest.partition(end)[2]}"
    return text


if __name__ == "__main__":
    DOCUMENT.write_text(update_tables(DOCUMENT.read_text()))
