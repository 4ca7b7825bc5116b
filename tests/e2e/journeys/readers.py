"""Searches, counts, exports and evidence, each compared with the oracle."""

from __future__ import annotations

import csv
import json
import random
import re
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from journeys.cluster import Cluster, Member
from journeys.events import OWN_TIMES, SHADES, rfc3339
from journeys.excuses import Call, Excuses
from journeys.oracle import Matches, Row, Stream, Tenant, everything, rows_of, rows_of_loki
from journeys.protocols import BATCHES, SHADE_FIELDS
from journeys.report import Failure, expect
from journeys.web import CATEGORIZED, LOKI, RECORDS, Answer, url

LOKI_ENTRIES_MAX = 10_000


class Refused(Exception):
    """A fault has ended a read, and may."""


def json_lines(text: str) -> list[Any]:
    # Not splitlines(), which also splits at characters that JSON leaves unescaped.
    return [json.loads(line) for line in text.split("\n") if line]


class Read:
    """One read of one stream at one member."""

    def __init__(self, reader: Reader, what: str, stream: Stream, member: Member) -> None:
        self.cluster, self.excuses, self.draw = reader.cluster, reader.excuses, reader.draw
        self.tenant, self.stranger, self.stream = reader.tenant, reader.stranger, stream
        self.call, self.door = Call(what, reader.tenant.name, member), member.door(stream.key)
        self.floor = stream.acknowledged
        # The last question, for the report of a failure.
        self.asked: object = stream.name

    def query(self, view: str, may_be_broad: bool = True) -> tuple[str, Matches]:
        """Draw a query, and the same in Python."""
        event, shade = self.stream.events[self.draw.randrange(self.floor)], self.draw.choice(SHADES)
        word = self.draw.choice(re.findall(r"(?<=\")[A-Za-z0-9]{4,}", event.text))
        name, batch = self.stream.name, self.draw.choice(BATCHES)
        # These see a pushed line only in its own view.
        captures = [
            '| pattern `{"trace":"<_>","shade":"<hue>"<_>`',
            '| regexp `^."trace":"\\w+","shade":"(?P<hue>[a-z-]+)`',
        ]
        filters: list[tuple[str, Matches]] = [
            (f'|= "{event.id}"', lambda each: each.id == event.id),
            (f'|= "{shade}"', lambda each: each.shade == shade),
            (f'|~ "(?i){shade.upper()}|{event.id[:20]}"', lambda each: each.shade == shade or each.id == event.id),
            ("| json | " + " or ".join(f'{key}="{shade}"' for key in SHADE_FIELDS), lambda each: each.shade == shade),
            (
                f'{self.draw.choice(captures)} | label_format tint=hue | tint="{shade}"',
                lambda each: each.shade == shade and each.seen_in(view).startswith('{"trace"'),
            ),
            (f'|= "{word}" != "{shade}"', lambda each: word in each.seen_in(view) and each.shade != shade),
        ]
        queries: list[tuple[str, Matches]] = [
            (f'{{stream="{name}", batch="{batch}"}}', lambda each: each.batch == batch),
            (f'{{stream="{name}", app!="journey"}} |= "{shade}"', lambda each: not each.batch and each.shade == shade),
            *((f"{self.stream.selector} {stages}", matches) for stages, matches in filters),
        ]
        return self.draw.choice(queries if may_be_broad else queries[:-1])

    def period(self, matches: Matches) -> tuple[int, int, Matches]:
        """Draw a range of own times, without its end, and narrow `matches` to it."""
        since, until = sorted(self.draw.sample(OWN_TIMES, 2))
        return since, until, lambda each: since <= (each.own_time or 0) < until and matches(each)

    def served(self, answer: Answer, call: Call | None = None) -> Answer:
        if not self.excuses.judge(call or self.call, answer):
            raise Refused
        return answer

    def pages(self, **parameters: object) -> list[Row]:
        self.asked = parameters
        answers = map(self.served, self.door.pages(**parameters))
        return rows_of(record for answer in answers for record in answer.json()["records"])

    def loki(self, route: str, **parameters: object) -> Any:
        self.asked = parameters
        return self.served(self.door.call(url(f"{LOKI}/{route}", **parameters), None, CATEGORIZED)).json()["data"][
            "result"
        ]

    def scribe(self, *arguments: object, successes: tuple[int, ...] = (0,)) -> str:
        """Run a command with all servers, this read's first."""
        self.asked = arguments
        servers = sorted(self.cluster.members, key=lambda member: member is not self.call.member)
        began = time.monotonic()
        done = self.cluster.scribe(self.stream.key, servers, *arguments)
        is_due, is_ok = self.excuses.is_due(self.call, began, time.monotonic()), done.returncode in successes
        is_excused = not is_due and done.returncode in (3, 4, 5) and bool(done.stderr or done.stdout)
        seen = f"exit code {done.returncode}: {done.stderr[-400:]}{done.stdout[-400:]}"
        expect(is_ok or is_excused, f"that {done.args[1:]} succeeds{'' if is_due else ' or says why not'}", seen)
        self.excuses.count(self.call, is_due, "" if is_ok else f"exit code {done.returncode}")
        if not is_ok:
            raise Refused
        return done.stdout


def search_pages(read: Read) -> None:
    view, order = read.draw.choice(["stored", "line"]), read.draw.choice(["asc", "desc"])
    query, matches = read.query(view)
    rows = read.pages(query=query, view=view, order=order, limit=read.draw.choice([200, 10_000]))
    read.stream.check_rows(rows if order == "asc" else rows[::-1], read.floor, matches)


def search_pages_by_time(read: Read) -> None:
    """Backdated events arrive between the pages."""
    (query, matches), order = read.query("stored"), read.draw.choice(["asc", "desc"])
    period = {}
    if read.stream.has_time_field and read.draw.random() < 0.5:
        since, until, matches = read.period(matches)
        period = {"since": rfc3339(since * 1000), "until": rfc3339(until * 1000)}
    limit = max(10, sum(map(matches, read.stream.events[: read.floor])) * 2 // 5)
    rows = read.pages(query=query, by="time", order=order, limit=limit, **period)
    read.stream.check_rows_by_time(rows if order == "asc" else rows[::-1], read.floor, matches)


def search_loki(read: Read) -> None:
    query, matches = read.query("line", may_be_broad=False)
    start, end = OWN_TIMES.start, int(time.time()) + 600
    if read.stream.has_time_field and read.draw.random() < 0.5:
        start, end, matches = read.period(matches)
    result = read.loki("query_range", query=query, start=start, end=end, direction="forward", limit=LOKI_ENTRIES_MAX)
    read.stream.check_rows(sorted(rows_of_loki(result)), read.floor, matches)


def count(read: Read) -> None:
    """Ask about all streams, of which only the tenant's may count."""
    floors, shade = {stream: stream.acknowledged for stream in read.tenant.streams}, read.draw.choice(SHADES)
    query = f'sum by (stream) (count_over_time({{stream=~".+"}} |= "{shade}" [1h]))'
    by = read.draw.choice(["time", "arrival"])
    result = read.loki("query", query=query, by=by, time=int(time.time()) + 600)
    counts = {series["metric"]["stream"]: int(series["value"][1]) for series in result}
    for stream, floor in floors.items():
        counted = counts.pop(stream.name, 0)
        stream.check_count(counted, floor, lambda each: each.shade == shade and (by == "arrival" or not each.own_time))
    expect(not counts, f"only streams of {read.tenant.name}", counts)


def count_by_column(read: Read) -> None:
    stream, by_own_time = read.stream, read.stream.has_time_field and read.draw.random() < 0.5
    query = f"sum by ({', '.join(SHADE_FIELDS)}) (count_over_time({stream.selector} | json [1h]))"
    by, at = ("time", OWN_TIMES.stop) if by_own_time else ("arrival", int(time.time()) + 600)
    counts: Counter[str] = Counter()
    for series in read.loki("query", query=query, by=by, time=at):
        counts[" ".join(sorted(set(series["metric"].values())))] += int(series["value"][1])
    total = sum(counts.values())
    found = stream.check_count(total, read.floor, lambda each: bool(each.own_time) or not by_own_time)
    right = Counter(stream.events[index].shade for index in found[:total])
    expect(counts == right, f"the counts {sorted(right.items())}", counts)


def histogram(read: Read) -> None:
    (query, matches), stream, now = read.query("line"), read.stream, int(time.time())
    # That of a whole stream comes from columns.
    if read.draw.random() < 0.5:
        query, matches = f"{stream.selector} | drop __error__", everything
    start, end = (OWN_TIMES.start, OWN_TIMES.stop) if stream.has_time_field else (now - 900, now + 100)
    result = read.loki("query_range", query=f"sum(count_over_time({query} [10s]))", start=start, end=end, step=10)
    bars = {round(at): int(bar) for series in result for at, bar in series["values"]}
    total = sum(bars.values())
    found = stream.check_count(
        total, read.floor, lambda each: matches(each) and bool(each.own_time) == stream.has_time_field
    )
    if stream.has_time_field:
        # A bar includes its end.
        right = Counter(((stream.events[index].own_time or 0) + 9) // 10 * 10 for index in found[:total])
        expect(bars == right, f"the bars {sorted(right.items())} for {query}", bars)


def download(read: Read) -> None:
    answer = read.door.call(url(RECORDS, stream=read.stream.name, format="ndjson"))
    read.served(answer, Call(read.call.what, read.call.tenant, read.call.member, may_break=True))
    read.stream.check_rows(rows_of(json_lines(answer.body.decode())), read.floor)


def look_at_the_stranger(read: Read) -> None:
    theirs = read.draw.choice([stream for stream in read.stranger.streams if stream.events[0].id])
    wanted = theirs.events[read.draw.randrange(theirs.acknowledged)].id
    rows = read.pages(query=f'{{stream=~".+"}} |= "{wanted}"')
    expect(not rows, f"that {read.tenant.name} finds no event of {theirs.name}", rows)
    answer = read.door.call(url(RECORDS, stream=theirs.name))
    expect(not answer.is_ok, f"that {read.tenant.name} may not read {theirs.name}", answer)
    if answer.status != 403:
        read.served(answer)


def scribe_search(read: Read) -> None:
    query, matches = read.query("line")
    # 1 says that nothing matches.
    printed = read.scribe("--format=json", "search", query, successes=(0, 1))
    read.stream.check_rows_by_time(rows_of(json_lines(printed)), read.floor, matches)


def scribe_export(read: Read) -> None:
    read.stream.check_rows(rows_of(json_lines(read.scribe("export", "--stream", read.stream.name))), read.floor)


def scribe_columns(read: Read) -> None:
    lines = read.scribe("export", "--stream", read.stream.name, "--csv", "--columns", "seq,stream").splitlines()
    rows = list(csv.DictReader(lines))
    names, positions = {row["stream"] for row in rows}, {row["seq"] for row in rows}
    expect(names <= {read.stream.name}, "that the table has only its stream", names)
    expect(len(rows) == len(positions), "each event once", len(rows))
    read.stream.check_count(len(rows), read.floor)


def evidence(read: Read) -> None:
    """Export all of a stream up to now, and verify it as an auditor does. A false bundle is kept."""
    stream, cluster, until = read.stream, read.cluster, time.time_ns() // 1_000_000 + 1
    since = read.served(read.door.call(url(RECORDS, stream=stream.name, limit=1))).json()["records"]
    if not since:
        raise Refused
    claim = ["--stream", stream.name, "--since", rfc3339(since[0]["timestamp_ms"]), "--until", rfc3339(until)]
    bundle, began = Path(tempfile.mkdtemp(prefix="evidence-", dir=cluster.run.home)) / "bundle", time.monotonic()
    read.scribe("export", "--digests", "--evidence", bundle, *claim)
    is_due = read.excuses.is_due(read.call, began, time.monotonic())
    trust = ["--keys", cluster.keys_file, "--witness", cluster.witness, "--after", "0" * 64]
    page = bundle.parent / "report.html"
    verdict = cluster.scribe(stream.key, cluster.members, "verify", bundle, *trust, *claim, "--report", page)
    # 3 says that the witness has not cosigned in time.
    expect(
        verdict.returncode in ((0,) if is_due else (0, 3)), f"that {bundle} verifies", verdict.stderr + verdict.stdout
    )
    says_verified = ">Verified<" in page.read_text("utf-8")
    expect(says_verified == (verdict.returncode == 0), f"that {page} has the verdict", verdict.stdout)
    stream.check_rows(rows_of(json_lines((bundle / "records.ndjson").read_text("utf-8"))), read.floor)
    shutil.rmtree(bundle.parent)


Kind = Callable[[Read], None]
CALLS: list[Kind] = [
    search_pages,
    search_pages_by_time,
    search_loki,
    count,
    count_by_column,
    histogram,
    download,
    look_at_the_stranger,
]
COMMANDS: list[Kind] = [scribe_search, scribe_export, scribe_columns, evidence]


class Reader:
    """A caller of one tenant. `stranger` is the other."""

    def __init__(self, cluster: Cluster, excuses: Excuses, tenant: Tenant, stranger: Tenant, seed: str) -> None:
        self.cluster, self.excuses, self.draw = cluster, excuses, random.Random(seed)
        self.tenant, self.stranger = tenant, stranger
        self.streams = [stream for stream in tenant.streams if stream.events[0].id]

    def read(self, kind: Kind, stream: Stream, member: Member) -> bool:
        """Return whether it was served."""
        read = Read(self, kind.__name__, stream, member)
        try:
            kind(read)
        except Failure as failure:
            raise Failure(f"{kind.__name__} of {read.asked} at {member}: {failure}") from failure
        except Refused:
            return False
        return True

    def read_any(self, kinds: list[Kind], is_careful: bool) -> None:
        self.read(self.draw.choice(kinds), self.draw.choice(self.streams), self.excuses.choose(self.draw, is_careful))
