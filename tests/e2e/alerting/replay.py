"""Has promtool evaluate the shipped alert rules over metrics that were scraped from real nodes.

Rules wait for minutes or hours, and a scenario lasts seconds. So the few scrapes before, during and after a fault are
stretched over as many minutes as the rule needs:

- A gauge keeps the value that was scraped.
- A counter grows each minute by what it grew between two scrapes. What it grew between two phases counts once.
- A timestamp keeps its distance from the time of its scrape.
"""

from __future__ import annotations

import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

RULE_FILE = Path(__file__).resolve().parents[3] / "packaging/monitoring/alerts.yml"
SCRAPES_PER_PHASE = 5
PATIENCE_SECS = 90
# Beyond a rule's own times: a rate needs two samples, and an alert one more evaluation.
SPARE_MINUTES = 4

Scrape = dict[str, float]
"""Values by series, with the labels that Prometheus would add."""


@dataclass(frozen=True)
class Rule:
    """What the replay has to know of an alert."""

    metrics: frozenset[str]
    for_minutes: int
    range_minutes: int


def longest_minutes(pattern: str, text: str) -> int:
    spans = re.findall(pattern, text)
    return max((int(count) * {"m": 1, "h": 60, "d": 1440}[unit] for count, unit in spans), default=0)


def read_rules() -> Iterator[tuple[str, Rule]]:
    for name, text in re.findall(r"- alert: (\w+)\n(.*?)\n +labels:", RULE_FILE.read_text(), re.DOTALL):
        metrics = frozenset(re.findall(r"\b(?:up|scribe_\w+|process_\w+)\b", text))
        yield name, Rule(metrics, longest_minutes(r"for: (\d+)(\w)", text), longest_minutes(r"\[(\d+)(\w)\]", text))


RULES = dict(read_rules())


def parse(instance: str, text: str | None, job: str = "scribe-ledger") -> Scrape:
    """Read one target's answer, which is `None` if it gave none. Timestamps become seconds from now."""
    target = f'job="{job}",instance="{instance}"'
    scrape = {f"up{{{target}}}": float(text is not None)}
    for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text or "", re.MULTILINE):
        now = time.time() if name.endswith("_timestamp_seconds") else 0
        scrape[f"{name}{{{target},{labels}}}"] = float(value) - now
    return scrape


def stretch(phase: Sequence[Scrape], minutes: int) -> list[tuple[Scrape | None, Scrape]]:
    """Return for each minute a scrape, and the one before it if that is of the same phase."""
    pairs = list(zip(phase, phase[1:]))
    steps = max(minutes, len(pairs)) if pairs else 0
    return [(None, phase[0]), *(pairs[step * len(pairs) // steps] for step in range(steps))]


def values(series: str, minutes: Sequence[tuple[Scrape | None, Scrape]]) -> Iterator[str]:
    """Spell one series as promtool reads it."""
    name = series.partition("{")[0]
    total = last = 0.0
    for minute, (earlier, scrape) in enumerate(minutes):
        if series not in scrape:
            yield "stale"
            continue
        value = scrape[series]
        if name.endswith(("_total", "_bucket")):
            growth = value - (earlier or {}).get(series, last)
            # A counter that falls was reset by a restart.
            last, total = value, total + growth if growth >= 0 else value
            value = total
        elif name.endswith("_timestamp_seconds"):
            value += minute * 60
        yield f"{value:f}"


class Watch:
    """Records one scenario: its alerts are quiet before a `fault`, fire at the end of it, and then clear."""

    def __init__(self, place: Path, alerts: Sequence[str], scrape: Callable[[], Scrape]) -> None:
        """Write promtool's input into `place`."""
        self.place, self.alerts, self.scrape = place, alerts, scrape
        self.phases: list[tuple[str, list[Scrape]]] = []

    @contextmanager
    def fault(self, pause_secs: float = 0.5) -> Iterator[None]:
        """The block causes it. Counters have to grow within `pause_secs`."""
        self.record("quiet")
        yield
        self.record("fires", pause_secs)

    def note(self) -> None:
        """Scrape once, for a minute of its own."""
        self.phases.append(("note", [self.scrape()]))

    def clears(self) -> None:
        assert "fires" in dict(self.phases), "a scenario has to have a fault"
        self.record("clears")

    def record(self, kind: str, pause_secs: float = 0.5) -> None:
        """Scrape until the nodes have reached the state, and promtool agrees with all phases so far."""
        deadline = time.monotonic() + PATIENCE_SECS
        while True:
            phase = [self.scrape()]
            while len(phase) < SCRAPES_PER_PHASE:
                time.sleep(pause_secs)
                phase.append(self.scrape())
            tests = [self.test(alert, [*self.phases, (kind, phase)]) for alert in self.alerts]
            file = self.place / "alerts.test.json"
            file.write_text(json.dumps({"rule_files": [str(RULE_FILE)], "evaluation_interval": "1m", "tests": tests}))
            judged = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
            if judged.returncode == 0:
                self.phases.append((kind, phase))
                return
            if time.monotonic() > deadline:
                raise AssertionError(f"in the phase '{kind}':\n{judged.stdout}{judged.stderr}")

    @staticmethod
    def test(alert: str, phases: Sequence[tuple[str, list[Scrape]]]) -> dict[str, object]:
        """Expect the alert to fire at the end of a fault, and not even to be pending before and after."""
        rule = RULES[alert]
        minutes: list[tuple[Scrape | None, Scrape]] = []
        expectations = []
        for kind, phase in phases:
            # A rule that waits is for a lasting state, which has to fill its range first. The others are for events.
            until_firing = rule.for_minutes and rule.range_minutes + rule.for_minutes
            length = {"fires": until_firing, "clears": rule.range_minutes}.get(kind, 0)
            minutes += stretch(phase, length + SPARE_MINUTES)
            if kind != "note":
                state = ',alertstate="firing"' if kind == "fires" else ""
                expectations.append(
                    {
                        "expr": f'group(ALERTS{{alertname="{alert}"{state}}}) or vector(0)',
                        "eval_time": f"{len(minutes) - 1}m",
                        "exp_samples": [{"labels": "{}", "value": int(kind == "fires")}],
                    }
                )
        scraped = {series for _, phase in phases for scrape in phase for series in scrape}
        used = sorted(series for series in scraped if series.partition("{")[0] in rule.metrics)
        inputs = [{"series": series, "values": " ".join(values(series, minutes))} for series in used]
        return {"name": alert, "interval": "1m", "input_series": inputs, "promql_expr_test": expectations}
