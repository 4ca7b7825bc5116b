"""Counts by a column, and Grafana's histogram, at each member and in each state of the events."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import Any

from journeys.cluster import Cluster, Member, Run
from journeys.events import OWN_TIMES, SHADES, TIME_FIELD, new_id, rfc3339
from journeys.promises import Batch, Promises, with_notice
from journeys.report import expect, wait_for
from journeys.web import LOKI, url

PLAIN, WRAPPED, LOGS = "ops-plain", "ops-wrapped", "ops-logs"
STEP_SECS = 20
UNSEALED, FROM_COLUMNS = "unsealed", "scribe_search_column_events_total"


@dataclass(frozen=True)
class Row:
    """What the counts know of an event."""

    batch: Batch
    user: str
    own_time: int


class Site(Promises):
    """Two streams have a line field. Each event has a user, and the word of its batch."""

    def __init__(self, run: Run) -> None:
        super().__init__(Cluster(run, 3, with_notice(1)))
        self.cluster.set_stream(PLAIN, "--line-field", "")
        self.rows: list[Row] = []

    def send_rows(self, stream: str, count: int) -> Batch:
        word = new_id(self.draw)
        drawn = [(self.draw.choice(SHADES), self.draw.choice(OWN_TIMES)) for _ in range(count)]
        events = [
            {TIME_FIELD: rfc3339(own_time * 1000), "word": word, "user": user, "noise": f"by={user}"}
            for user, own_time in drawn
        ]
        # A cold stream is scanned when its blocks are smaller than the segment's columns. An array adds no column.
        values = [json.dumps({**event, "traces": [self.draw.randbytes(150).hex()]}) for event in events]
        batch = self.store(stream, word, values)
        self.rows += [Row(batch, user, own_time) for user, own_time in drawn]
        return batch

    def check_counts(self, state: str) -> None:
        """A count must be right at once. It may be a scan until the member has built or fetched its filter."""

        def come_from_columns(member: Member, stream: str) -> bool:
            rows = [row for row in self.rows if row.batch.stream == stream and row.batch.is_kept]
            before = member.gauge(FROM_COLUMNS)
            for what, (seen, right) in answers(member, stream, rows).items():
                expect(seen == right, f"{what} of {stream} at {member}, {state}: {right}", seen)
            # Beside a line field, only the histogram has to.
            least = len(rows) * (3 if stream == PLAIN else 1)
            return state == UNSEALED or member.gauge(FROM_COLUMNS) - before >= least

        for member in self.cluster.members:
            for stream in (PLAIN, WRAPPED, LOGS):
                expected = f"{member} counts {stream} from columns, {state}"
                self.cluster.wait(expected, partial(come_from_columns, member, stream))
        self.report.note(f"all counts are right: {state}", "ok")


def answers(member: Member, stream: str, rows: list[Row]) -> dict[str, tuple[object, object]]:
    """Return each answer beside the right one."""

    def ask(route: str, **parameters: object) -> Any:
        answer = member.door().call(url(f"{LOKI}/{route}", **parameters))
        expect(answer.is_ok, f"that {member} answers {parameters}", answer)
        return answer.json()["data"]["result"]

    def count(label: str, stages: str) -> dict[str, int]:
        query = f'sum by ({label}) (count_over_time({{stream="{stream}"}} {stages} [1h]))'
        result = ask("query", query=query, time=OWN_TIMES.stop)
        return {series["metric"].get(label): int(series["value"][1]) for series in result}

    query = f'sum by (level, detected_level) (count_over_time({{stream="{stream}"}} | drop __error__ [{STEP_SECS}s]))'
    result = ask("query_range", query=query, start=OWN_TIMES.start, end=OWN_TIMES.stop, step=STEP_SECS)
    bars = {round(at): int(bar) for series in result for at, bar in series["values"]}
    # Beside a line field, the other fields need no parser.
    fields, users = "| json" if stream == PLAIN else "", Counter(row.user for row in rows)
    in_lines = count("user", "| json |= `by=`") if stream == PLAIN else count("by", "|~ `^by=` | logfmt")
    return {
        # A bar includes its end.
        "the histogram": (bars, Counter(-(-row.own_time // STEP_SECS) * STEP_SECS for row in rows)),
        "the count by user": (count("user", fields), users),
        "the count by word": (count("word", fields), Counter(row.batch.word for row in rows)),
        "the count by a scan": (in_lines, users),
    }


def has_only_heads(member: Member, word: str) -> bool:
    try:
        return not any(word.encode() in path.read_bytes() for path in (member.disk / "data/search").iterdir())
    except FileNotFoundError:
        return False


def in_every_state(run: Run) -> None:
    site = Site(run)
    cluster, secrets = site.cluster, []
    for stream in (PLAIN, WRAPPED, LOGS):
        last = site.send_rows(stream, 400)
        secrets.append(site.send_rows(stream, 3))
    site.check_counts(UNSEALED)
    cluster.archive_all()
    site.check_in_dictionaries(secrets[0].word)
    site.check_counts("sealed")

    site.erase(secrets[0])
    site.check_ends()
    site.check_counts("after an erasure")

    cluster.restart_tiered()
    site.await_cold(last)
    for member in cluster.members:
        wait_for(run.bounds.heal, f"{member} keeps no dictionary", partial(has_only_heads, member, last.word))
    site.check_counts("cold")

    site.erase(secrets[1])
    site.expire(LOGS)
    site.check_ends()
    site.check_in_dictionaries(site.batches[0].word)
    site.check_counts("cold, after an expiry and an erasure")
    site.check_nothing_kept_is_lost()
