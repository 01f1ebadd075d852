"""Parses scrapes, alert rules, and the metrics in PromQL expressions."""

import json
import re
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from prometheus_client.openmetrics.parser import text_string_to_metric_families as read_openmetrics
from prometheus_client.parser import text_string_to_metric_families as read_plain

from tests.support.agents.daemon import ROOT

PROMTOOL = ROOT / "build" / "promtool"
RULES = ROOT / "packaging" / "prometheus" / "alerts.yml"
SCRAPE = ROOT / "packaging" / "prometheus" / "scrape.yml"
DASHBOARD = ROOT / "packaging" / "grafana" / "clusterware-heads.json"

_SELECTOR = re.compile(r"\b((?:clusterware_head|process|python)_\w+|up)\b(?:\{([^}]*)\})?")
_MATCHER = re.compile(r"(\w+)\s*(?:=~|!~|!=|=)")
_FROM_SCRAPING = {"instance", "job", "le"}
"""Labels that Prometheus adds to each series, and the label of buckets."""


@dataclass(frozen=True)
class Scraped:
    """The series of one scrape."""

    families: dict[str, str]
    """Metric name -> type."""
    series: dict[tuple[str, frozenset[tuple[str, str]]], float]

    @classmethod
    def of(cls, text: str, *, openmetrics: bool = False) -> Scraped:
        """Parse the text. Raises ValueError."""
        families, series = {}, {}
        for family in (read_openmetrics if openmetrics else read_plain)(text):
            families[family.name] = family.type
            for sample in family.samples:
                series[sample.name, frozenset(sample.labels.items())] = sample.value
        return cls(families, series)

    def value(self, name: str, **labels: str) -> float:
        """The value of one series. Raises KeyError."""
        return self.series[name, frozenset(labels.items())]

    def total(self, name: str, **labels: str) -> float:
        """The sum of all series with these labels."""
        wanted = set(labels.items())
        return sum(value for (found, has), value in self.series.items() if found == name and wanted <= has)

    def labels(self, name: str, label: str) -> set[str]:
        """All values of a label."""
        return {dict(has)[label] for found, has in self.series if found == name}


@dataclass(frozen=True)
class Period:
    """What each head answers for some minutes, or None if it is off. `scraped_at` is a Unix time."""

    scrapes: Sequence[Scraped | None]
    minutes: int
    scraped_at: float


def list_firing(*scrapes: Scraped) -> list[dict[str, str]]:
    """The labels of the alerts that fire if the heads give these answers for 20 minutes."""
    return _evaluate([Period(scrapes, 21, time.time())], 'ALERTS{alertstate="firing"}')


def list_firing_during(periods: Sequence[Period]) -> list[dict[str, str]]:
    """The labels of the alerts that fire at any time if these periods follow each other."""
    minutes = sum(period.minutes for period in periods)
    return _evaluate(periods, f'count_over_time(ALERTS{{alertstate="firing"}}[{minutes}m])')


def _list_samples(periods: Sequence[Period]) -> dict[str, dict[int, float]]:
    """The value of each series by the minute."""
    samples = defaultdict(dict)
    start = 0
    for period in periods:
        for number, scraped in enumerate(period.scrapes, start=1):
            series = scraped.series if scraped else {}
            for (name, labels), value in {**series, ("up", frozenset()): int(scraped is not None)}.items():
                pairs = {"job": "clusterware-heads", "instance": f"h{number}", **dict(sorted(labels))}
                selector = ",".join(f"{label}={json.dumps(text)}" for label, text in pairs.items())
                # promtool's clock begins at 0.
                offset = period.scraped_at - 60 * start if name.endswith("timestamp_seconds") else 0
                if not name.endswith("_bucket"):
                    minutes = range(start, start + period.minutes)
                    samples[f"{name}{{{selector}}}"] |= dict.fromkeys(minutes, value - offset)
        start += period.minutes
    return samples


def _evaluate(periods: Sequence[Period], expression: str) -> list[dict[str, str]]:
    minutes = range(sum(period.minutes for period in periods))
    inputs = [
        {"series": series, "values": " ".join(f"{values[at]:f}" if at in values else "stale" for at in minutes)}
        for series, values in _list_samples(periods).items()
    ]
    query = {"expr": expression, "eval_time": f"{minutes[-1]}m"}
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"rule_files": [str(RULES)], "tests": [test]}, file)
        file.flush()
        done = subprocess.run([PROMTOOL, "test", "rules", file.name], capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    assert done.returncode == 0 or "got:" in output, output
    return [dict(re.findall(r'(\w+)="([^"]*)"', one)) for one in re.findall(r'alertname="[^}]*', output)]


def asked_for(promql: str) -> Iterator[tuple[str, set[str]]]:
    """The metrics in an expression, each with the labels of its selector."""
    for name, matchers in _SELECTOR.findall(promql):
        yield name, set(_MATCHER.findall(matchers)) - _FROM_SCRAPING


def family_of(name: str) -> str:
    """The name of the family of a series."""
    for suffix in ("_total", "_bucket", "_count", "_sum"):
        name = name.removesuffix(suffix)
    return name


def expressions(rules: Path = RULES) -> list[str]:
    """The expressions of all rules."""
    text = rules.read_text()
    return re.findall(r"^ {8}expr: (?:\|\n)?(.*?)(?=^ {8}\w+:|^$)", text, re.DOTALL | re.MULTILINE)


def alerts(rules: Path = RULES) -> list[str]:
    """The names of all alerts."""
    return re.findall(r"^ {6}- alert: (\w+)$", rules.read_text(), re.MULTILINE)


def rules(path: Path = RULES) -> list[dict[str, str]]:
    """Each rule's name, severity, duration and texts."""
    found = []
    for part in path.read_text().split("      - alert: ")[1:]:
        rule = {"alert": part.partition("\n")[0], "severity": part.partition("severity: ")[2].partition("}")[0]}
        rule.update(re.findall(r'^ {8,10}(for|summary|description|action): "?(.*?)"?$', part, re.MULTILINE))
        found.append(rule)
    return found
