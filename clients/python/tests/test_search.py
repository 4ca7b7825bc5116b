"""Searches, counts and the times that they take, against a real node."""

import json
import math
import warnings
from datetime import date, datetime, timedelta, timezone
from typing import Any, Callable, Dict, List
from urllib import request as http

import pytest
from conftest import Connect
from nodes import Node

from scribe_ledger import AsyncClient, Count, QueryWarning, ScribeError, Search, ServerError, VerificationError, quote
from scribe_ledger.blocking import BlockingTransport, run
from scribe_ledger.times import EPOCH, Time, parse_time
from scribe_ledger.transport import Answer, Request, Server


@pytest.mark.parametrize("verify", [False, True])
def test_a_search_pages_in_both_directions(connect: Connect, node: Node, stream: str, verify: bool) -> None:
    ledger = connect(node.url, verify=verify)
    first = ledger.append(stream, [json.dumps({"n": n, "user": "José" if n % 3 else "ann"}) for n in range(60)]).seq
    ledger.append(f"{stream}.other", ['{"user":"José"}'])
    query = f'{{stream="{stream}"}} | json | user="José"'
    expected = [event for event in ledger.events(stream) if (event.seq - first) % 3]

    assert list(ledger.search(query, page=7)) == expected
    assert list(ledger.search(query, order="desc", since="1h", page=7)) == expected[::-1]
    assert list(ledger.search(query, order="desc", limit=10, page=7)) == expected[:-11:-1]
    assert list(ledger.search(query, start=first + 2, end=first + 5, order="desc", page=1)) == expected[2:0:-1]
    assert list(ledger.search(query, until="1h")) == []
    assert list(ledger.search(query, since="2200-01-01", order="desc")) == []
    assert list(ledger.search(query, limit=0)) == []


def _send(method: str, url: str, document: object) -> None:
    request = http.Request(url, json.dumps(document).encode(), {"Content-Type": "application/json"}, method=method)
    http.urlopen(request).close()


@pytest.mark.filterwarnings("ignore::scribe_ledger.QueryWarning")
def test_searches_and_counts_share_a_view_and_a_clock(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    entries = {"stream": {"app": "api"}, "values": [["1600000000000000000", '{"user":"ann"}']]}
    _send("PUT", f"{node.url}/api/v1/streams/{stream}", {"time_field": "time"})
    _send("POST", f"{node.url}/api/v1/events/{stream}/loki/api/v1/push", {"streams": [entries]})

    def matches(stages: str, **options: Any) -> List[int]:
        query = f'{{stream="{stream}", app="api"}} {stages}'
        metric = f"sum(count_over_time({query} [1h]))"
        since, until = ("1h", None) if "by" in options else ("2020-09-13T12:00Z", "2020-09-13T13:00Z")
        return [
            len(list(ledger.search(query, since=since, until=until, **options))),
            len(ledger.count(metric, time=until, **options)),
            len(ledger.count_range(metric, since=since, until=until, step="7m", **options)),
        ]

    for clock in [{}, {"by": "arrival"}]:
        assert matches('|= "api"', view="stored", **clock) == matches('| json | user="ann"', **clock) == [1, 1, 1]
        assert matches('|= "api"', **clock) == matches('| json | user="ann"', view="stored", **clock) == [0, 0, 0]


def test_a_search_takes_a_time_zone_and_keeps_warnings(connect: Connect, node: Node, stream: str) -> None:
    ledger, selector = connect(node.url), f'{{stream="{stream}"}}'
    ledger.append(stream, ['{"at":"2024-07-29 14:30:00","user":{"name":"ann"}}'] * 2)
    zoned = ledger.search(selector, until="2024-07-29T13:00Z", time_field="at", time_zone="Europe/Berlin", page=1)
    assert (len(list(zoned)), zoned.warnings) == (2, [])
    misspelled = ledger.search(selector + ' | json | name!="ann"', page=1)
    with pytest.warns(QueryWarning, match="user_name") as issued:
        assert len(list(misspelled)) == 2
    assert ["scribe_ledger" in each.filename for each in issued] == [False], "once, and at the caller's line"
    assert ["user_name" in warning for warning in misspelled.warnings] == [True]


def test_a_sum_warns_of_the_values_that_it_leaves_out(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    ledger.append(stream, ['{"amount":"1,200.00"}', '{"amount":"900.00"}'])
    query = f'sum(sum_over_time({{stream="{stream}"}} | json | unwrap amount [1h]))'
    with pytest.warns(QueryWarning, match="1,200.00"):
        counts = ledger.count(query)
    with pytest.warns(QueryWarning, match="1,200.00"):
        series = ledger.count_range(query, step="1h")
    assert (counts, len(counts.warnings), series.warnings) == ([Count({}, 900)], 1, counts.warnings)


def test_a_warning_that_is_an_error_loses_no_event(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    end = ledger.append(stream, ['{"user":"ann"}'] * 3).seq + 3
    search = ledger.search(f'{{stream="{stream}"}} | json | usr!="bob"', end=end, page=2)
    with warnings.catch_warnings():
        warnings.simplefilter("error", QueryWarning)
        with pytest.raises(QueryWarning, match="did you mean user"):
            next(search)
        assert len(list(search)) == 3


@pytest.mark.filterwarnings("error::scribe_ledger.QueryWarning")
@pytest.mark.parametrize("verify", [False, True])
def test_a_past_day_is_found_by_own_times(connect: Connect, node: Node, stream: str, verify: bool) -> None:
    ledger, selector = connect(node.url, verify=verify), f'{{stream="{stream}"}}'
    _send("PUT", f"{node.url}/api/v1/streams/{stream}", {"time_field": "at"})
    hours = [23, 0, 24, 7, 0, -1, 12]
    midnight, day = datetime(2020, 3, 1, tzinfo=timezone.utc), timedelta(days=1)
    first = ledger.append(stream, [json.dumps({"at": (midnight + timedelta(hours=n)).isoformat()}) for n in hours]).seq

    def found(**options: Any) -> List[int]:
        search = ledger.search(selector, since=midnight, until=midnight + day, by="time", page=2, **options)
        return [event.seq - first for event in search]

    assert found() == found(time_field="at") == found(order="desc")[::-1] == [1, 4, 3, 6, 0]
    assert (found(limit=3), found(start=first + 1, end=first + 6)) == ([1, 4, 3], [1, 4, 3])
    count = f"sum(count_over_time({selector} [1d]))"
    assert ledger.count(count, time=midnight + day) == [Count({}, 5)]
    assert ledger.count(count, time=midnight + day, time_field="at") == [Count({}, 5)]
    (series,) = ledger.count_range(count, since=midnight, until=midnight + 2 * day, step="1d")
    assert series.samples == [(midnight, 1), (midnight + day, 5), (midnight + 2 * day, 1)]

    by_arrival: List[Callable[..., Any]] = [
        lambda **options: list(ledger.search(selector, until="2020-03-02", **options)),
        lambda **options: list(ledger.events(stream, until="2020-03-02", **options)),
        lambda **options: ledger.count(count, time="2020-03-02", **options),
        lambda **options: ledger.count_range(count, since="2020-03-01", until="2020-03-02", **options),
    ]
    for call in by_arrival:
        assert call(by="arrival") == []
    with pytest.warns(QueryWarning, match=f"time field of stream {stream}"):
        assert list(ledger.events(stream, until="2020-03-02")) == []

    def by_default(**options: Any) -> List[int]:
        return [event.seq - first for event in ledger.search(selector, page=2, **options)]

    arrived = list(range(len(hours)))
    assert by_default(start=0) == by_default(end=first + len(hours)) == by_default(time_field="at") == arrived
    if verify:
        assert by_default() == arrived
        periods: List[Dict[str, Any]] = [{"since": midnight}, {"until": midnight}, {"since": midnight, "start": 0}]
        for period in periods:
            with pytest.raises(ValueError, match=f"stream {stream} has a time field"):
                by_default(**period)
    else:
        assert by_default() == [5, 1, 4, 3, 6, 0, 2]
        assert by_default(since=midnight, until=midnight + day) == found()
        with pytest.warns(QueryWarning, match=f"time field of stream {stream}"):
            assert by_default(start=0, until="2020-03-02") == []
    with pytest.raises(ValueError, match="search"):
        ledger.events(stream, by="time")  # type: ignore[arg-type]


def test_only_the_time_fields_of_the_selected_streams_count(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url, verify=True)
    _send("PUT", f"{node.url}/api/v1/streams/{stream}-*", {"time_field": "at", "line_field": "log"})
    _send("PUT", f"{node.url}/api/v1/streams/{stream}-plain", {"columns": ["user"]})
    for query in [
        '{stream="S-a"} | json',
        '# not {stream="S"}\n{stream=`S-a`} |= "GET"',
        '{stream=~"S|S-a"} | json | status>=500',
        '{stream=~"S.*"}',
        '{stream=~"(S)-a"}',
        '{stream="S\\x2da"}',
        '{stream="stderr"}',
        '{app="api"}',
    ]:
        with pytest.raises(ValueError, match="has a time field"):
            next(ledger.search(query.replace("S", stream), since="1h"))
    for query in ['{stream=~"S|S-plain"} |= "GET"', '{stream="S-plain"} |= `{stream="S-a"}`']:
        assert list(ledger.search(query.replace("S", stream), since="1h")) == []


def test_a_new_time_field_applies_to_the_next_search(connect: Connect, node: Node, stream: str) -> None:
    ledger, selector = connect(node.url), f'{{stream="{stream}"}}'
    ledger.append(stream, ['{"at":"2020-03-01T12:00:00Z"}'])
    assert list(ledger.search(selector, until="2020-03-02")) == []
    _send("PUT", f"{node.url}/api/v1/streams/{stream}", {"time_field": "at"})
    assert len(list(ledger.search(selector, until="2020-03-02"))) == 1


@pytest.mark.parametrize(("status", "body"), [(403, b"{}"), (404, b""), (503, b""), (200, b'{"settings":[1]}')])
def test_unreadable_settings_fail_only_a_search(node: Node, stream: str, status: int, body: bytes) -> None:
    asked = []

    class WithoutSettings(BlockingTransport):
        async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
            if not request.path.startswith("/api/v1/streams"):
                return await super().exchange(server, request, timeout)
            asked.append(request.path)
            return Answer(status, {}, body)

    ledger = AsyncClient(node.url, transport=WithoutSettings(), timeout=1)
    run(ledger.append(stream, ["a"]))

    async def read() -> List[str]:
        return [event.text async for event in ledger.events(stream, since="1h")]

    assert (run(read()), run(read()), len(asked)) == (["a"], ["a"], 1)
    with pytest.raises(ScribeError):
        next(Search(ledger.search(f'{{stream="{stream}"}}')))
    run(ledger.close())


def test_a_count_need_not_be_finite(connect: Connect, node: Node) -> None:
    queries = ["vector(10) ^ 999", "0 - vector(10) ^ 999", "vector(0) / 0"]
    high, low, undefined = (connect(node.url).count(query)[0].value for query in queries)
    assert (high, low, math.isnan(undefined)) == (math.inf, -math.inf, True)


def test_quoted_text_finds_itself_however_it_is_escaped(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    texts = ['" or "', "back\\slash`", "line\nfeed\x00\x7f", "\u202e😀 &+%"]
    ledger.append(stream, [json.dumps({"text": text}) for text in texts])
    for text in texts:
        for stage in ("|= ", "| json | text="):
            (found,) = ledger.search(f'{{stream="{stream}"}} {stage}{quote(text)}')
            assert json.loads(found.text) == {"text": text}


@pytest.mark.filterwarnings("ignore::scribe_ledger.QueryWarning")
@pytest.mark.parametrize("order", ["asc", "desc"])
def test_events_without_the_time_field_are_counted(connect: Connect, node: Node, stream: str, order: Any) -> None:
    ledger = connect(node.url, verify=True)
    days = [f'{{"at":"2020-01-{day:02}T00:00:00.000500Z"}}' for day in range(1, 10)]
    ledger.append(stream, [event for day in days for event in (day, "{}")])
    since, until = "2020-01-03T00:00:00.0004Z", "2020-01-07"
    search = ledger.search(f'{{stream="{stream}"}}', time_field="at", since=since, until=until, order=order, page=1)
    assert sorted(event.text for event in search) == days[2:6]
    assert search.without_time == len(days)


def test_counts_by_group_and_over_time(connect: Connect, node: Node, stream: str) -> None:
    ledger = connect(node.url)
    ledger.append(stream, ['{"verb":"get"}'] * 3 + ['{"verb":"list"}'])
    query = f'sum by (verb) (count_over_time({{stream="{stream}"}} | json [1m]))'
    arrival = EPOCH + timedelta(milliseconds=next(ledger.events(stream)).timestamp_ms)
    half = timedelta(seconds=30)

    counts = sorted(ledger.count(query, time=arrival + half), key=lambda count: count.value)
    assert counts == [Count({"verb": "list"}, 1), Count({"verb": "get"}, 3)]
    assert ledger.count(query, time="1h") == []
    (series,) = ledger.count_range(f"{query} > 1", since=arrival - half, until=arrival + 5 * half, step="1m")
    assert (series.labels, series.samples) == ({"verb": "get"}, [(arrival + half, 3)])
    assert len(ledger.count_range(query, since="30s", step="1m")) == 2, "the last step is not left out"
    with pytest.raises(ValueError, match="search"):
        ledger.count_range(f'{{stream="{stream}"}}')


def test_a_bad_query_raises_the_message_of_the_server(connect: Connect, node: Node) -> None:
    ledger = connect(node.url)
    query = '{stream="a"} | line_format "{{ upper .a }}"'
    with pytest.raises(ServerError, match=r"upper") as searched:
        next(ledger.search(query))
    with pytest.raises(ServerError, match=r"upper") as counted:
        ledger.count(f"count_over_time({query} [1m])")
    assert (searched.value.status, counted.value.status) == (400, 400)


Lie = Callable[[Dict[str, Any]], None]


class _Lying(BlockingTransport):
    """Changes the next page of a search for each of ``lies``."""

    def __init__(self, lies: List[Lie]) -> None:
        super().__init__()
        self._lies = lies

    async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
        answer = await super().exchange(server, request, timeout)
        if "query=" not in request.path or not self._lies:
            return answer
        page = json.loads(answer.body)
        self._lies.pop()(page)
        return Answer(answer.status, answer.headers, json.dumps(page).encode())


@pytest.mark.parametrize("order", ["asc", "desc"])
def test_a_changed_page_is_refused_and_can_be_fetched_again(node: Node, stream: str, tmp_path: Any, order: Any) -> None:
    lies: List[Lie] = []
    ledger = AsyncClient(node.url, verify=True, state=tmp_path / "state.json", transport=_Lying(lies))
    run(ledger.append(stream, list("abcdef")))
    search = Search(ledger.search(f'{{stream="{stream}"}}', order=order, page=2))
    found = [next(search), next(search)]
    refused: List[Lie] = [
        lambda page: page["records"][0].update(value="forged"),
        lambda page: page["records"].reverse(),
        lambda page: page.update(records=page["records"][:1] * 2),
    ]
    for lie in refused:
        lies.append(lie)
        with pytest.raises(VerificationError):
            next(search)
    lies.append(lambda page: page.update(records=[], next=page["next"] + (-2 if order == "asc" else 2)))
    with pytest.raises(ScribeError, match="cannot resume"):
        next(search)
    assert "".join(event.text for event in [*found, *search]) == ("abcdef" if order == "asc" else "fedcba")
    run(ledger.close())


def test_a_changed_page_by_time_is_refused(node: Node, stream: str, tmp_path: Any) -> None:
    lies: List[Lie] = []
    ledger = AsyncClient(node.url, verify=True, state=tmp_path / "state.json", transport=_Lying(lies))
    run(ledger.append(stream, list("abcd")))
    search = Search(ledger.search(f'{{stream="{stream}"}}', by="time", page=2))
    refused: List[Lie] = [
        lambda page: page["records"][0].update(value="forged"),
        lambda page: page.update(records=page["records"][:1] * 2),
        lambda page: page.update(cursor=None),
    ]
    for lie in refused:
        lies.append(lie)
        with pytest.raises(ScribeError):
            next(search)
    assert "".join(event.text for event in search) == "abcd"
    run(ledger.close())


def test_times_may_be_short_or_relative() -> None:
    midnight = datetime(2026, 1, 1, tzinfo=timezone.utc)
    same: List[Time] = ["2026-01-01", "2026-01-01T00:00Z", "2026-01-01 02:00+02:00", "2026-01-01t00:00:00.0z"]
    assert {parse_time(time) for time in [*same, date(2026, 1, 1)]} == {midnight}
    ago = timedelta(minutes=90)
    before = datetime.now(timezone.utc)
    assert before - ago <= parse_time("1h30m") <= parse_time(ago) <= parse_time("now") - ago
    assert parse_time("999999999y").year == 1970
    for wrong in ("2026-01-01T14:00", "2026-02-30", "1700000000", "-1h", "1 hour", "", -ago):
        with pytest.raises(ValueError, match=r"time|day|duration"):
            parse_time(wrong)


@pytest.mark.parametrize(
    "wrong",
    [
        *[{"order": "up"}, {"limit": -1}, {"page": 0}, {"start": "1h"}, {"since": 5}, {"view": "raw"}],
        *[{"time_zone": "UTC"}, {"by": "own"}, {"by": "arrival", "time_field": "at"}],
    ],
)
def test_bad_arguments_are_refused_before_any_request(connect: Connect, nobody: str, wrong: Dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(wrong)).replace("since", "time")):
        connect(nobody).search('{stream="a"}', **wrong)
